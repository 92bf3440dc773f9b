package transfer

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"limpet/backup/migrate"
	"limpet/test/testbed/sim"
)

// TestExportForEtcd checks that a running member and a snapshot of it result in the same file for etcd.
func TestExportForEtcd(t *testing.T) {
	cleanEnv(t)
	dir := sim.TempDir(t)
	at, _ := runMember(t, filepath.Join(dir, "data"))
	c := connectTo(t, at)
	for _, value := range []string{"1", "2"} {
		if _, err := c.Put(t.Context(), "k", value); err != nil {
			t.Fatal(err)
		}
	}
	enableAuth(t, c)
	backup := filepath.Join(dir, "backup.db")
	mustRun(t, "snapshot", "save", "--compress", "--endpoints", at, "--user", "root:r", backup)
	file, other := filepath.Join(dir, "etcd.db"), filepath.Join(dir, "other.db")
	live := []string{"export", "--endpoints", at, "--user", "root:r", "--format", "etcd-snapshot"}
	out := mustRun(t, append(live, file)...)
	if !strings.Contains(out, "1 key, 2 versions of keys, revision 3, never compacted") ||
		!strings.Contains(out, "2 users, 1 role; authentication is enabled") ||
		!strings.Contains(out, "etcdutl snapshot restore "+file+" --data-dir DIR\n") {
		t.Errorf("of a member: %s", out)
	}
	out = mustRun(t, "export", "--format", "etcd-snapshot", "--snapshot", backup, "--force", file)
	if !strings.Contains(out, "--bump-revision 1000000000 --mark-compacted") {
		t.Errorf("of a snapshot, which may be outdated: %s", out)
	}
	var got exportResult
	if out := mustRun(t, "export", other, "--format=etcd-snapshot", "--snapshot", backup, "-o", "json"); json.Unmarshal([]byte(out), &got) != nil {
		t.Fatalf("no JSON: %s", out)
	}
	info, err := os.Stat(other)
	if err != nil || got.File != other || got.Bytes != info.Size() || info.Mode() != 0o600 || got.Keys != 1 || got.Rows != 2 || got.Revision != 3 {
		t.Errorf("of a snapshot: %+v, %+v; the file is %v, %v", got, got.EtcdSnapshot, info, err)
	}
	src, err := migrate.OpenEtcd(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := src.Close(); err != nil {
		t.Error(err)
	}

	text := writeFile(t, "text", "no snapshot")
	for _, c := range []struct {
		want string
		args []string
	}{
		{"name the file to write", live},
		{"name the file to write", append(live, "a", "b")},
		{"exists: choose another name", append(live, file)},
		{"is a directory", append(live, dir)},
		{"standard output", append(live, "-")},
		{"omit either --prefix", append(live, "--prefix", "/a", text+".new")},
		{"--out and FILE are both given", append(live, "--out", "x", text+".new")},
		{"give one", append(live, "--snapshot", backup, text+".new")},
		{"only root may take a snapshot", []string{"export", "--endpoints", at, "--user", "alice:w", "--format", "etcd-snapshot", text + ".new"}},
		{`--format is "etcd", want etcd-snapshot`, []string{"export", "--format", "etcd", text + ".new"}},
		{"only work with --format", []string{"export", "--snapshot", backup, "--out", text + ".new"}},
		{"takes an argument only with --format", []string{"export", text + ".new"}},
		{"the snapshot is damaged", []string{"export", "--format", "etcd-snapshot", "--snapshot", text, text + ".new"}},
		{"is already an etcd snapshot",
			[]string{"export", "--format", "etcd-snapshot", "--snapshot", file, text + ".new"}},
		{"is also the snapshot to read", []string{"export", "--format", "etcd-snapshot", "--snapshot", backup, "--force", backup}},
	} {
		if _, err := limpet(c.args...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("limpet %s: got %v, want an error with %q", strings.Join(c.args, " "), err, c.want)
		}
	}
	mustRun(t, append(live, "--force", file)...)
	for _, in := range []string{dir, filepath.Dir(text)} {
		if left, err := filepath.Glob(filepath.Join(in, "*.part")); err != nil || len(left) > 0 {
			t.Errorf("files that were not removed: %v, %v", left, err)
		}
	}
	if _, err := os.Stat(text + ".new"); !os.IsNotExist(err) {
		t.Errorf("a refused export has created a file: %v", err)
	}
}
