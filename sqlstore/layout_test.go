package sqlstore

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// storeFiles are the files of the running store. All others work without one.
var storeFiles = strings.Fields(`
	adopt backlog browse changes changesearch check checkslowly compaction deleted diskwriter each fetch hash heartbeats
	history historysearch hold image journal journalrows leasekeys mend parthash piecereader previous readeach refetch
	rest rewrite scanrange source store timeindex unlogged view waitapplied writer written`)

// storeNames are Store, and the names that lead to one.
var storeNames = []string{"Store", "Open", "View", "RowRef", "Writer", "Journal", "diskWriter"}

func TestOnlySomeFilesUseTheStore(t *testing.T) {
	names, _ := filepath.Glob("*.go")
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		uses, isListed := usesStore(file), slices.Contains(storeFiles, strings.TrimSuffix(name, ".go"))
		if uses != isListed {
			t.Errorf("%s uses the Store: %t; it is in storeFiles: %t", name, uses, isListed)
		}
	}
}

func usesStore(root ast.Node) (uses bool) {
	ast.Inspect(root, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.SelectorExpr: // the name after the dot is another one, as in io.Writer
			uses = uses || usesStore(node.X)
			return false
		case *ast.Ident:
			uses = uses || slices.Contains(storeNames, node.Name)
		}
		return true
	})
	return uses
}
