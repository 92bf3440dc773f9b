// Command apicheck answers whether Go programs that were written for a release of limpet still compile.
//
// It runs apidiff on the packages of the root module that other modules can import, in the checkout that contains the
// current folder. The go command's build cache keeps the compiled releases, so only the first run takes long.
package main

import (
	_ "embed"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"

	"limpet/tools/internal/history"
)

// release is a commit whose exported names must stay.
type release struct {
	commit string
	lost   string // the names that were lost before this check existed, one a line; # begins a comment
}

//go:embed lost-babf9ea.txt
var lostSinceFirst string

var releases = []release{
	{commit: "0d2a7ff4"}, {commit: "1fc59cb1"}, {commit: "e73e65a4"}, {commit: "3171d162"}, {commit: "c7d293bd"},
	{commit: "4de6dff0"}, {commit: "8f221bcd"}, {commit: "37384db3"}, {commit: "4c69d43"},
	{commit: "babf9ea", lost: lostSinceFirst},
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("apicheck: ")
	problems, err := check(".", releases)
	if err != nil {
		log.Fatal(err)
	}
	for _, problem := range problems {
		fmt.Println(problem)
	}
	if len(problems) > 0 {
		log.Fatal("released programs must keep compiling: keep the old names in the package's deprecated.go")
	}
}

// check returns a message for each incompatible change between the releases and the checkout that contains dir.
func check(dir string, releases []release) ([]string, error) {
	root, err := history.Root(dir)
	if err != nil {
		return nil, err
	}
	var problems []string
	for _, r := range releases {
		old, err := loadCommit(root, r.commit)
		if err != nil {
			return nil, err
		}
		current, err := load(root) // for each release, because undoMoves changes it
		if err != nil {
			return nil, err
		}
		undoMoves(old, current)
		problems = append(problems, r.judge(apidiff.ModuleChanges(old, current))...)
	}
	return problems, nil
}

// judge returns the incompatible changes of names that are not in r.lost, and the names there that are back.
func (r release) judge(report apidiff.Report) []string {
	seen := map[string]bool{} // has a key for each lost name
	for line := range strings.Lines(r.lost) {
		name, _, _ := strings.Cut(line, "#")
		name = strings.TrimSpace(name)
		if name != "" {
			seen[name] = false
		}
	}
	var problems []string
	for _, change := range report.Changes {
		if change.Compatible {
			continue
		}
		message := strings.TrimPrefix(change.Message, "./")
		name, _, _ := strings.Cut(message, ": ")
		if _, lost := seen[name]; lost {
			seen[name] = true
			continue
		}
		problems = append(problems, fmt.Sprintf("since %s: %s", r.commit, message))
	}
	for name, stillLost := range seen {
		if !stillLost {
			problems = append(problems, fmt.Sprintf("since %s: %s is back: remove it from the list", r.commit, name))
		}
	}
	slices.Sort(problems)
	return problems
}

// loadCommit returns the importable packages of a commit.
func loadCommit(root, commit string) (*apidiff.Module, error) {
	files, err := history.Files(root, commit)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "limpet-apicheck-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return nil, err
		}
		if err := os.WriteFile(path, text, 0o644); err != nil {
			return nil, err
		}
	}
	return load(dir)
}

// load returns the importable packages of the module in dir.
func load(dir string) (*apidiff.Module, error) {
	found, err := packages.Load(&packages.Config{
		Mode: packages.NeedName | packages.NeedTypes | packages.NeedModule,
		Dir:  dir,
		Env:  append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off"),
		// Without -trimpath, the go command would compile a release again for each temporary folder.
		BuildFlags: []string{"-trimpath"},
	}, "./...")
	if err != nil {
		return nil, fmt.Errorf("load the packages in %s: %w", dir, err)
	}
	module := &apidiff.Module{}
	for _, p := range found {
		if len(p.Errors) > 0 {
			return nil, fmt.Errorf("load %s in %s: %w", p.PkgPath, dir, p.Errors[0])
		}
		if p.Name != "main" && !isInternal(p.Types) {
			module.Path = p.Module.Path
			module.Packages = append(module.Packages, p.Types)
		}
	}
	if len(module.Packages) == 0 {
		return nil, errors.New("found no importable package in " + dir)
	}
	return module, nil
}
