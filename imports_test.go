package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

type importRule struct {
	pkg    string
	allows []string
}

// These stand in for parts of os, sync and syscall, so every package may import them.
const pointPackage, platformPackage = "internal/point", "internal/platform"

// Any package may name a command in a message.
const shellPackage = "internal/shell"

// allowedImports has the packages of the project that each package may import. A package may only import
// packages that are further down in this table, so there are no cycles. Add a new import here, and remove one
// that is no longer used.
var allowedImports = []importRule{
	{"main", []string{"cli", "internal/manual"}},
	{"cli/limpet-witness", []string{
		"cli/internal/witnesscli", "cli/internal/program", "witness", "systemd", "internal/memory",
	}},
	{"cli", []string{
		"cli/internal/change",
		"cli/internal/witnesscli", "cli/internal/program", "cli/internal/canstop", "cli/internal/logging",
		"cli/internal/doctor", "internal/events", "internal/finding", "cli/internal/k3s", "cli/history",
		"cli/tcpproxy", "cli/connect", "cli/serverflags", "cli/printer", "cli/cmdline", "server", "api/ops", "api",
		"wear", "cluster", "witness", "trust", "textfile", "systemd", "internal/memory", "api/console",
		"server/clientport", "internal/localnet", "internal/plural", "internal/manual", "cli/internal/copies",
		"cli/internal/setup", "internal/member/settings", "internal/othertoken", "server/datadir",
		"cli/internal/k3smove", "internal/site", "cli/internal/lazy",
	}},
	{"cli/internal/clitest", []string{
		"cli/cmdline", "cli/connect", "cli/serverflags", "internal/testbed/sim", "server", "server/servertest",
		"testtime",
	}},
	{"cli/internal/copies", []string{
		"internal/member/kubeservers", "internal/member/sharedbackup",
		"cli/internal/change", "internal/finding", "internal/wait", "server/datadir", "internal/site",
		"archive", "backup", "cli/cmdline", "cli/connect", "cli/internal/backupplace", "cli/internal/k3s",
		"cli/internal/logging", "cli/internal/program", "cli/internal/recoverykey", "cli/internal/setup", "cli/printer",
		"cli/serverflags", "cluster", "internal/encryption", "internal/fileutil", "internal/plural",
		"internal/snapshotcall", "migrate", "safefile", "server", "sqlstore", "trust", "internal/member/settings",
		"cli/internal/lazy",
	}},
	{"cli/internal/doctor", []string{
		"internal/member/sharedbackup",
		"archive", "backup", "cli/internal/backupplace",
		"cli/internal/change", "cli/internal/k3smove",
		"cli/internal/witnesscli", "cli/internal/k3s", "cli/connect", "cli/serverflags", "cli/printer", "cli/cmdline",
		"server", "server/datadir", "cluster", "internal/bugreport", "internal/damage", "internal/fileutil",
		"internal/finding", "internal/member/settings", "internal/plural", "cli/internal/program",
	}},
	{"cli/internal/k3smove", []string{
		"internal/fileutil",
		"archive", "internal/finding", "migrate", "textfile",
		"cli/connect", "cli/internal/change", "cli/internal/k3s", "cli/internal/program",
		"cli/printer", "cluster", "safefile", "server", "server/datadir", "cli/internal/lazy",
		"cli/internal/setup", "internal/plural",
	}},
	{"cli/internal/setup", []string{
		"cli/internal/change", "internal/member/settings", "cli/internal/recoverykey",
		"cli/cmdline", "cli/connect", "cli/internal/k3s", "cli/internal/program", "cli/printer", "cli/serverflags",
		"cluster", "safefile", "server", "trust", "cli/internal/lazy",
	}},
	{"cli/internal/change", []string{
		"cli/internal/canstop", "cli/internal/k3s", "internal/finding", "internal/member/sharedbackup",
		"backup", "cli/cmdline", "cli/printer", "cli/serverflags", "internal/fileutil", "internal/member/settings",
		"safefile", "cluster", "internal/disks", "server", "server/datadir", "systemd", "cli/internal/program", "trust",
		"internal/localnet", "internal/othertoken", "internal/wait", "cli/connect", "cli/internal/lazy",
	}},
	{"cli/internal/witnesscli", []string{
		"cli/internal/program", "cli/internal/canstop", "cli/internal/logging", "cli/printer", "cli/cmdline",
		"server/memtune", "witness", "witness/link", "safefile", "textfile", "systemd", "internal/plural",
		"cli/internal/lazy",
	}},
	{"cli/internal/canstop", []string{"cli/printer", "internal/plural"}},
	{"cli/internal/logging", []string{"cli/printer", "cli/cmdline"}},
	{"cli/history", []string{
		"cli/internal/backupplace", "cli/internal/recoverykey", "kubeobject", "linediff", "cli/connect",
		"cli/printer", "cli/serverflags", "cli/cmdline", "server", "api/keyhistory", "archive", "backup", "cluster",
		"sqlstore", "internal/jsonyaml", "internal/memory", "cli/internal/revert", "internal/plural",
		"internal/revtime",
		"cli/internal/program", "cli/internal/lazy",
	}},
	{"cli/internal/revert", []string{
		"kubeobject", "internal/wait", "internal/plural", "cli/internal/lazy",
	}},
	{"cli/internal/backupplace", []string{
		"cli/internal/k3s",
		"cli/connect", "cli/printer", "cli/serverflags", "cli/cmdline", "server", "archive", "backup",
	}},
	{"cli/internal/recoverykey", []string{"cli/printer", "internal/encryption", "textfile"}},
	{"cli/tcpproxy", []string{"internal/wait"}},
	{"cli/internal/k3s", []string{
		"internal/member/settings",
		"sqlstore", "archive", "cli/printer",
		"server", "server/clientport", "server/datadir", "internal/member/kubeservers", "trust", "certs", "safefile",
		"internal/wait",
		"textfile", "internal/finding", "cli/internal/lazy",
	}},
	{"cli/internal/program", []string{
		"internal/disks", "internal/fileutil", "cli/printer", "cli/cmdline", "systemd", "cli/internal/lazy",
	}},
	{"cli/connect", []string{
		"internal/member/sharedbackup",
		"cli/serverflags", "cli/cmdline", "server", "api/ops", "cluster", "certs", "textfile", "internal/proxyenv",
	}},
	{"cli/serverflags", []string{"cli/cmdline", "server", "backup", "trust", "safefile", "internal/member/settings"}},
	{"cli/printer", []string{"internal/fileutil"}},
	{"cli/cmdline", []string{
		"internal/fileutil", "internal/plural", "cli/internal/lazy",
	}},
	{"cli/internal/lazy", nil},
	{"internal/testbed/backuptest", []string{"internal/testbed/sim", "archive", "backup", "sqlstore", "txn"}},
	{"internal/testbed/membertest", []string{
		"internal/testbed/sim", "internal/testbed/watchtest", "server", "server/servertest", "login", "testtime",
	}},
	{"server", []string{
		"internal/member/sharedbackup",
		"internal/bugreport", "internal/events", "server/internal/notify", "internal/member/diskalarm",
		"internal/member/keymemory", "safefile", "internal/member/kubeservers", "server/internal/startrev",
		"internal/crosssite", "server/clientport", "server/datadir", "server/memtune", "api/console", "api/ops",
		"api/gateway", "api/keyhistory", "api/v2", "api", "archive", "internal/encryption", "backup", "cluster",
		"scrub", "raftfsm", "watch", "txn", "login", "auth", "lease", "sqlstore", "wear", "discovery", "peer", "wire",
		"trust", "certs", "textfile", "migrate", "internal/autocompact", "server/internal/diskspace",
		"server/internal/liveness", "internal/fileutil", "internal/invariants", "internal/wait", "internal/damage",
		"internal/kubelease", "internal/disks", "internal/memory", "internal/httpmemory", "internal/localnet",
		"internal/finding", "internal/member/settings", "server/internal/offline", "internal/site",
	}},
	{"server/internal/offline", []string{
		"internal/member/sharedbackup",
		"archive", "backup", "cluster", "internal/damage", "internal/encryption", "internal/fileutil",
		"internal/member/settings", "internal/wait", "migrate", "peer", "raftfsm", "safefile", "server/datadir",
		"server/internal/salvage", "server/internal/startrev", "sqlstore", "trust", "txn", "witness", "witness/link",
		"discovery", "internal/site",
	}},
	{"internal/bugreport", nil},
	{"internal/member/sharedbackup", []string{
		"backup", "internal/damage", "internal/member/settings", "internal/site", "safefile", "textfile", "txn",
	}},
	{"internal/member/settings", []string{
		"api", "archive", "backup", "certs", "cluster", "discovery", "internal/autocompact", "internal/damage",
		"internal/fileutil", "internal/kubelease", "internal/localnet", "internal/memory", "login", "server/clientport",
		"server/datadir", "textfile", "trust", "txn", "witness/link", "internal/site",
	}},
	{"server/internal/notify", []string{"internal/events", "internal/finding", "internal/proxyenv"}},
	{"server/internal/salvage", []string{"raftfsm", "txn", "login", "auth", "v2tree", "sqlstore"}},
	{"internal/autocompact", []string{"internal/damage", "internal/wait"}},
	{"server/internal/diskspace", []string{"server/datadir", "internal/fileutil", "internal/wait"}},
	{"server/internal/liveness", []string{"raftfsm"}},
	{"server/internal/startrev", []string{
		"server/datadir", "archive", "backup", "sqlstore", "internal/wait", "safefile",
	}},
	{"server/clientport", []string{"wire", "safefile", "internal/wait", "internal/memory", "internal/httpmemory"}},
	{"server/datadir", []string{
		"trust", "safefile", "textfile", "internal/fileutil", "internal/damage", "internal/site",
	}},
	{"memtune", []string{"server/memtune"}},
	{"server/memtune", []string{"internal/memory", "internal/wait"}},
	{"server/servertest", nil},
	{"migrate", []string{
		"txn", "auth", "v2tree", "sqlstore", "internal/fileutil", "internal/packed", "internal/plural",
	}},
	{"api/console", []string{
		"internal/crosssite", "api/ops", "api", "backup", "cluster", "raftfsm", "watch", "login", "auth", "wear",
		"sqlstore", "kubeobject", "linediff", "internal/fileutil", "internal/httpmemory",
		"internal/jsonyaml", "internal/finding", "internal/events", "internal/plural",
	}},
	{"api/gateway", []string{"api/recipepb", "internal/crosssite", "internal/httpmemory"}},
	{"api/look", []string{"api/keyhistory"}},
	{"api/keyhistory", []string{"auth", "sqlstore", "internal/httpmemory"}},
	{"api/v2", []string{
		"internal/localnet",
		"api", "raftfsm", "txn", "login", "auth", "v2tree", "internal/wait", "internal/member/keymemory",
		"internal/httpmemory",
	}},
	{"api/ops", []string{
		"internal/localnet",
		"internal/finding",
		"internal/member/keymemory",
		"internal/crosssite", "api", "archive", "raftfsm", "watch", "wear", "txn", "sqlstore", "peer",
		"internal/damage", "internal/memory", "internal/httpmemory",
	}},
	{"api", []string{
		"internal/localnet", "api/recipepb", "raftfsm", "watch", "txn", "login", "auth", "lease", "sqlstore", "wire",
		"internal/memory", "internal/snapshotcall", "internal/wait", "internal/invariants", "internal/member/keymemory",
		"internal/member/diskalarm",
	}},
	{"api/recipepb", nil},
	{"internal/httpmemory", []string{"internal/memory"}},
	{"archive", []string{
		"backup", "internal/encryption", "txn", "sqlstore", "safefile", "internal/wait",
		"internal/packed", "internal/revtime",
	}},
	{"backup", []string{
		"internal/encryption", "txn", "sqlstore", "safefile", "textfile", "internal/fileutil", "internal/damage",
		"internal/proxyenv", "internal/wait",
	}},
	{"cluster", []string{
		"cluster/internal/report", "internal/finding", "internal/events", "internal/member/keymemory",
		"internal/localnet", "internal/member/diskalarm", "cluster/plan", "raftfsm", "witness/link", "txn", "discovery",
		"peer", "internal/damage", "internal/wait", "internal/othertoken", "internal/site",
		"internal/member/kubeservers", "internal/fileutil",
	}},
	{"cluster/internal/report", []string{
		"internal/disks", "internal/site", "internal/member/kubeservers",
		"internal/member/keymemory", "raftfsm", "txn", "internal/events", "internal/finding", "internal/damage",
		"internal/fileutil", "internal/plural",
	}},
	{"internal/member/diskalarm", []string{"raftfsm", "txn"}},
	{"internal/member/keymemory", []string{
		"raftfsm", "txn", "auth", "v2tree", "sqlstore", "internal/fileutil", "internal/wait",
	}},
	{"scrub", []string{"internal/wait"}},
	{"witness", []string{
		"internal/disks",
		"internal/crosssite", "witness/link", "trust", "safefile", "textfile", "internal/wait", "internal/fileutil",
		"internal/invariants", "internal/damage",
	}},
	{"raftfsm", []string{
		"internal/fileutil",
		"raftfsm/internal/logdir", "raftfsm/internal/pace",
		"raftfsm/internal/transport", "raftfsm/internal/raftlog", "raftfsm/internal/entry", "internal/invariants",
		"witness/link", "txn", "auth", "v2tree", "sqlstore", "internal/wait", "internal/damage",
		"internal/kubelease", "internal/plural",
	}},
	{"raftfsm/internal/logdir", []string{
		"internal/fileutil",
		"raftfsm/internal/transport", "raftfsm/internal/raftlog", "raftfsm/internal/entry", "txn", "sqlstore",
		"safefile", "internal/wait", "internal/damage",
	}},
	{"raftfsm/internal/transport", []string{
		"raftfsm/internal/pace", "raftfsm/internal/entry", "internal/invariants", "internal/wait",
	}},
	{"raftfsm/internal/pace", nil},
	{"raftfsm/internal/raftlog", []string{
		"raftfsm/internal/entry", "safefile", "internal/invariants", "internal/wait", "internal/damage",
	}},
	{"raftfsm/internal/entry/entrytest", []string{"raftfsm/internal/entry", "txn", "v2tree"}},
	{"raftfsm/internal/entry", []string{"txn"}},
	{"internal/testbed/agedsite", nil},
	{"internal/testbed/stories", nil},
	{"internal/testbed/statesearch", nil},
	{"internal/testbed/damagematrix", nil},
	{"internal/testbed/brokenbuild", nil},
	{"internal/testbed/brokenbuild/mutant", nil},
	{"internal/point/pointtest", nil},
	{"internal/point/sqlitetest", nil},
	{"internal/testbed/damagetest", []string{"internal/testbed/linuxtest"}},
	{"internal/testbed/linuxtest", nil},
	{"internal/testbed/watchtest", nil},
	{"internal/testbed/poorlink", nil},
	{"internal/testbed/poorlink/netns", nil},
	{"internal/testbed/sim", []string{"witness/link", "internal/localnet", "testtime"}},
	{"witness/link", []string{"internal/wait"}},
	{"watch", []string{"sqlstore", "internal/wait", "internal/invariants"}},
	{"internal/member/kubeservers", []string{"sqlstore", "kubeobject", "internal/plural"}},
	{"wear", []string{"internal/disks", "sqlstore", "internal/kubelease"}},
	{"txn", []string{"auth", "sqlstore", "v2tree"}},
	{"login", []string{"auth", "textfile"}},
	{"auth", nil},
	{"v2tree", nil},
	{"lease", []string{"internal/wait"}},
	{"kubeobject", []string{"internal/jsonyaml"}},
	{"internal/jsonyaml", nil},
	{"linediff", nil},
	{"internal/crosssite", nil},
	{"discovery", []string{ // plan only for deprecated names
		"internal/localnet", "internal/wait", "cluster/plan", "internal/othertoken",
	}},
	{"cluster/plan", nil},
	{"peer", []string{"internal/finding", "internal/localnet", "internal/wait"}},
	{"wire", []string{"internal/wait", "internal/invariants", "internal/memory"}},
	{"trust", nil},
	{"certs", []string{"textfile", "internal/wait"}},
	{"certs/certtest", nil},
	{"docs/doctest", []string{"internal/testbed/golden"}},
	{"internal/testbed/golden", nil},
	{"sqlstore", []string{
		"internal/memory", "internal/revtime",
		"sqlstore/internal/pages", "safefile", "internal/fileutil", "internal/wait", "internal/invariants",
		"internal/packed", "sqlstore/internal/sqlite", "sqlstore/internal/walindex", "internal/plural",
		"sqlstore/internal/ask",
	}},
	{"internal/site", []string{
		"internal/damage", "internal/plural", "safefile",
	}},
	{"internal/packed", nil},
	{"internal/localnet", nil},
	{"sqlstore/internal/ask", []string{"sqlstore/internal/walindex"}},
	{"sqlstore/internal/pages", nil},
	{"sqlstore/internal/sqlite", nil},
	{"sqlstore/internal/walindex", nil},
	{"internal/kubelease", nil},
	{"internal/testbed/kubeleasetest", nil},
	{"internal/encryption", nil},
	{"internal/snapshotcall", nil},
	{"internal/events", []string{"internal/damage", "internal/wait"}},
	{"internal/finding", []string{"internal/wait"}},
	{"internal/fileutil", []string{"internal/disks"}},
	{"internal/damage", []string{"internal/disks", "safefile", "internal/wait"}},
	{"safefile", nil},
	{"textfile", nil},
	{"systemd", []string{"internal/wait"}},
	{"internal/invariants", nil},
	{shellPackage, nil},
	{platformPackage, nil},
	{pointPackage, nil},
	{"internal/disks", nil},
	{"internal/manual", nil},
	{"internal/plural", nil},
	{"internal/revtime", nil},
	{"internal/othertoken", nil},
	{"internal/proxyenv", nil},
	{"internal/memory", []string{"internal/wait"}},
	{"internal/wait", nil},
	{"testtime", nil},
	{"testlog", nil},
}

// restrictedImports has the packages that may import an external module or package. A name includes the
// packages below it.
var restrictedImports = []struct {
	name string
	pkgs []string
}{
	{"github.com/hashicorp/raft", []string{
		"raftfsm", "raftfsm/internal/logdir", "raftfsm/internal/raftlog", "raftfsm/internal/transport", "server",
	}},
	{"github.com/hashicorp/memberlist", []string{"discovery", "internal/testbed/sim"}},
	{"github.com/hashicorp/raft-wal", nil},
	{"modernc.org/sqlite", []string{
		"sqlstore", "sqlstore/internal/ask", "sqlstore/internal/sqlite", "sqlstore/internal/walindex", "migrate",
		"internal/point/sqlitetest",
	}},
	{"modernc.org/libc", []string{
		"sqlstore/internal/sqlite", "sqlstore/internal/walindex", "internal/point/sqlitetest",
	}},
	{"go.etcd.io/bbolt", []string{"migrate"}},
	{"github.com/urfave/cli", []string{
		"cli", "cli/internal/recoverykey", "cli/history", "cli/connect", "cli/serverflags", "cli/printer",
		"cli/cmdline", "cli/limpet-witness", "cli/internal/witnesscli", "cli/internal/program", "cli/internal/canstop",
		"cli/internal/backupplace", "cli/internal/change", "cli/internal/k3smove",
		"cli/internal/doctor", "cli/internal/copies", "cli/internal/setup", "cli/internal/clitest",
	}},
	{"github.com/coreos/go-systemd", []string{"systemd"}},
	{"go.etcd.io/etcd/etcdctl", []string{"cli/internal/setup"}},
	{"github.com/golang-jwt/jwt", []string{"login"}},
	{"github.com/minio/minio-go", []string{"backup"}},
	{"github.com/robfig/cron", []string{"backup"}},
	{"github.com/klauspost/compress", []string{"archive", "backup", "raftfsm/internal/raftlog", "witness/link"}},
	{"filippo.io/age", []string{"internal/encryption"}},
	{"github.com/grpc-ecosystem/grpc-gateway", []string{"api/gateway", "api/recipepb"}},
}

// forbiddenImports has what a package must not import. The result of a command must depend only on the state
// and the command (I4), so txn, v2tree and auth have no clock, randomness or input. auth may have a lock, for
// its cache.
var forbiddenImports = map[string][]string{
	"txn": {
		"time", "math/rand", "math/rand/v2", "crypto/rand", "sync", "sync/atomic", "os", "net", "io",
		"github.com/hashicorp/raft", "github.com/hashicorp/raft-wal",
	},
	"v2tree": {"time", "math/rand", "math/rand/v2", "crypto/rand", "sync", "sync/atomic", "os", "net", "io", "context"},
	"auth":   {"time", "math/rand", "math/rand/v2", "crypto/rand", "os", "net", "io", "context"},
}

// TestImportsFollowTheTable checks that allowedImports has exactly the imports that are in the code.
func TestImportsFollowTheTable(t *testing.T) {
	code := projectImports(t)
	table := map[string][]string{}
	for _, f := range allowedImports {
		table[f.pkg] = f.allows
	}
	for _, pkg := range slices.Sorted(maps.Keys(code)) {
		allows, ok := table[pkg]
		if !ok {
			t.Errorf("package %s is missing in the table: add it", pkg)
			continue
		}
		used := inProject(code[pkg])
		for name, file := range used {
			if !slices.Contains(slices.Concat(allows, []string{pointPackage, platformPackage, shellPackage}), name) {
				t.Errorf("%s: package %s imports limpet/%s, which the table does not allow", file, pkg, name)
			}
		}
		for _, name := range allows {
			if used[name] == "" {
				t.Errorf("the table allows %s to import %s, which it does not: remove that from the table", pkg, name)
			}
		}
	}
	for pkg := range table {
		if code[pkg] == nil {
			t.Errorf("the table has package %s, which has no code", pkg)
		}
	}
}

// TestImportsRunDownward checks that the packages a package may import are further down in the table, and
// that the code has no cycles.
func TestImportsRunDownward(t *testing.T) {
	for i, f := range allowedImports {
		for _, name := range f.allows {
			if !slices.ContainsFunc(allowedImports[i+1:], func(below importRule) bool { return below.pkg == name }) {
				t.Errorf("the table allows %s to import %s, which is not further down", f.pkg, name)
			}
		}
	}
	// This also checks the code, in case the table is wrong.
	code := projectImports(t)
	for pkg := range code {
		if loop := findCycle(code, []string{pkg}, map[string]bool{}); loop != nil {
			t.Errorf("packages import each other: %s", strings.Join(loop, " → "))
		}
	}
}

// TestImportsFromOutside checks restrictedImports and forbiddenImports.
func TestImportsFromOutside(t *testing.T) {
	for pkg, imports := range projectImports(t) {
		for name, file := range imports {
			for _, rule := range restrictedImports {
				if within(name, rule.name) && !slices.Contains(rule.pkgs, pkg) {
					t.Errorf("%s: package %s imports %s, which is allowed only in %v", file, pkg, name, rule.pkgs)
				}
			}
			for _, never := range forbiddenImports[pkg] {
				if name == never {
					t.Errorf("%s: package %s imports %s, which is forbidden there", file, pkg, name)
				}
			}
		}
	}
}

// within reports whether name is the module or package, or below it.
func within(name, module string) bool {
	return name == module || strings.HasPrefix(name, module+"/")
}

// findCycle returns the path of imports that leads from the last package of way back to the first, or nil.
func findCycle(code map[string]map[string]string, way []string, seen map[string]bool) []string {
	for next := range inProject(code[way[len(way)-1]]) {
		if next == way[0] {
			return append(way, next)
		}
		if seen[next] {
			continue // a cycle without the first package is found from another one
		}
		seen[next] = true
		if loop := findCycle(code, append(slices.Clone(way), next), seen); loop != nil {
			return loop
		}
	}
	return nil
}

// inProject returns only the imports of limpet's own packages, by folder.
func inProject(imports map[string]string) map[string]string {
	own := map[string]string{}
	for name, file := range imports {
		if folder, ok := strings.CutPrefix(name, "limpet/"); ok {
			own[folder] = file
		} else if name == "limpet" {
			own["main"] = file
		}
	}
	return own
}

// projectImports returns the imports of each package of this module, by folder, each with a file that has it.
// It includes files for other systems, but neither test files nor other modules (e2e, bench, tools).
func projectImports(t *testing.T) map[string]map[string]string {
	t.Helper()
	code := map[string]map[string]string{}
	err := filepath.WalkDir(".", func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() {
			if file == "." {
				return nil
			}
			if strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_") || name == "testdata" || hasFile(file, "go.mod") {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		pkg := path.Dir(filepath.ToSlash(file))
		if pkg == "." {
			pkg = "main"
		}
		if code[pkg] == nil {
			code[pkg] = map[string]string{}
		}
		for _, spec := range f.Imports {
			name, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return fmt.Errorf("%s: import %s: %w", file, spec.Path.Value, err)
			}
			code[pkg][name] = file
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(code) < 2 {
		t.Fatalf("found %d packages in the folder of the test, want all packages of the project", len(code))
	}
	return code
}

func hasFile(folder, name string) bool {
	_, err := os.Stat(filepath.Join(folder, name))
	return err == nil
}

// importablePackages has the packages of all modules that are not below a folder named internal. Other programs may
// depend on them, so they can never be changed freely. Add nothing here.
const importablePackages = `
	api api/console api/gateway api/keyhistory api/look api/ops api/recipepb api/v2 archive auth backup bench/kine
	certs certs/certtest cli cli/cmdline cli/connect cli/history cli/printer cli/serverflags cli/tcpproxy cluster
	cluster/plan discovery docs/doctest e2e e2e/backup e2e/chaos e2e/chaos/leases e2e/chaos/v2keys e2e/chaos/verdict
	e2e/conformance e2e/crash e2e/guide e2e/helm e2e/hosts e2e/hosts/scenario e2e/hosts/witness e2e/install e2e/kube
	e2e/monitoring e2e/mounts e2e/move e2e/pki e2e/proc e2e/programs e2e/programs/port e2e/release e2e/released e2e/s3
	e2e/side e2e/v2 kubeobject lease linediff login memtune migrate peer raftfsm safefile scrub server
	server/clientport server/datadir server/memtune server/servertest sqlstore systemd testlog testtime textfile trust
	txn v2tree watch wear wire witness witness/link
`

// TestImportsOfNewPackagesAreInternal checks that no module has a new package that other programs can import.
func TestImportsOfNewPackagesAreInternal(t *testing.T) {
	known := strings.Fields(importablePackages)
	err := filepath.WalkDir(".", func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		hidden := slices.Contains([]string{"internal", "testdata", "node_modules"}, name) || name[0] == '.'
		if d.IsDir() && hidden && file != "." {
			return filepath.SkipDir
		}
		isCode := !d.IsDir() && strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go")
		if !isCode || slices.Contains(known, path.Dir(filepath.ToSlash(file))) {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.PackageClauseOnly)
		if err == nil && f.Name.Name != "main" {
			t.Errorf("%s: package %s is new: move it below a folder named internal", file, f.Name.Name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// isForTests reports whether only tests may use a package.
func isForTests(pkg string) bool {
	return strings.HasSuffix(pkg, "test") || strings.HasPrefix(path.Base(pkg), "test") ||
		within(pkg, "internal/testbed")
}

// TestImportsOfTheProductHaveNoTestCode checks that only tests and their helpers import helpers of tests.
func TestImportsOfTheProductHaveNoTestCode(t *testing.T) {
	for pkg, imports := range projectImports(t) {
		for name, file := range inProject(imports) {
			if isForTests(name) && !isForTests(pkg) {
				t.Errorf("%s: package %s imports limpet/%s, which is only for tests", file, pkg, name)
			}
		}
	}
}

// TestImportsOfInternalStayLow checks that every package can use the packages that are directly in internal/.
func TestImportsOfInternalStayLow(t *testing.T) {
	for pkg, imports := range projectImports(t) {
		for name, file := range inProject(imports) {
			isLow := path.Dir(name) == "internal" || name == "safefile" || name == "textfile"
			if path.Dir(pkg) == "internal" && !isLow {
				t.Errorf("%s: package %s imports limpet/%s: move the package to internal/member", file, pkg, name)
			}
		}
	}
}
