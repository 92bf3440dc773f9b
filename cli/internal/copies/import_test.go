package copies

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	_ "modernc.org/sqlite" // the driver, whose name is sqlite

	"limpet/internal/testbed/sim"
)

func TestImportAndExportRefuse(t *testing.T) {
	cleanEnv(t)
	text := writeFile(t, "text", strings.Repeat("no database ", 100))
	dir := filepath.Join(sim.TempDir(t), "limpet")
	for _, c := range []struct {
		want string
		args []string
	}{
		{"name the file", []string{"import", "kine", "--data-dir", dir}},
		{"--data-dir is missing", []string{"import", "kine", text}},
		{"is not a SQLite database", []string{"import", "kine", text, "--data-dir", dir}},
		{"no such file", []string{"import", "kine", "--data-dir", dir, text + ".not"}},
		{"there is no flag --nonsense", []string{"import", "kine", text, "--nonsense"}},
		{"--name needs a value", []string{"import", "kine", text, "--name"}},
		{"name a snapshot, or give --endpoints", []string{"import", "etcd", "--data-dir", dir}},
		{"not both", []string{"import", "etcd", "--data-dir", dir, "--endpoints", "http://127.0.0.1:1", text}},
		{"is not an etcd file", []string{"import", "etcd", text, "--data-dir=" + dir}},
		{"holds no certificate", []string{"import", "etcd", "--data-dir", dir, "--endpoints", "https://127.0.0.1:1", "--cacert", text}},
		{"must not be negative", []string{"import", "etcd", text, "--data-dir", dir, "--bump-revision=-1"}},
		{"token is not hexadecimal", []string{"import", "etcd", text, "--data-dir", dir, "--token", "none"}},
		{"name one target", []string{"export"}},
		{"name one target", []string{"export", "--to", "http://127.0.0.1:1", "--out", "-"}},
		{"--to-cert and --to-key must be given together", []string{"export", "--endpoints", "http://127.0.0.1:1",
			"--timeout", "10ms", "--to", "x", "--to-cert", "y"}},
	} {
		_, err := limpet(c.args...)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("limpet %s: got %v, want an error with %q", strings.Join(c.args, " "), err, c.want)
		}
	}
	left, err := filepath.Glob(dir + "*")
	if err != nil || len(left) > 0 {
		t.Errorf("imports that were refused left %v, %v", left, err)
	}
}

// TestImportRefusesAUsedDataDirectory checks that a data directory with a database in it is refused before the
// source is opened.
func TestImportRefusesAUsedDataDirectory(t *testing.T) {
	cleanEnv(t)
	dir := sim.TempDir(t)
	if err := os.WriteFile(filepath.Join(dir, "precious.db"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := limpet("import", "kine", "--data-dir", dir, filepath.Join(dir, "no source"))
	if err == nil || strings.Contains(err.Error(), "no source") {
		t.Errorf("got %v, want the data directory refused", err)
	}
}

// leaveInterruptedImport creates a folder like that of an import that was killed.
func leaveInterruptedImport(t *testing.T, dataDir string) {
	t.Helper()
	folder, err := openImportFolder(dataDir, "", "")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{folder.database() + ".building", folder.snapshot()} {
		if err := os.WriteFile(file, []byte("cut short"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := folder.lock.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestImportFolder checks that only one import can use the folder, and that it removes the files of an
// interrupted one.
func TestImportFolder(t *testing.T) {
	dir := filepath.Join(sim.TempDir(t), "limpet")
	leaveInterruptedImport(t, dir)
	folder, err := openImportFolder(dir, "", "")
	if err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(folder.path); len(left) != 1 || left[0].Name() != importMarkerName {
		t.Errorf("files of the interrupted import are left: %v", left)
	}
	if err := folder.checkSpace(1); err != nil {
		t.Error(err)
	}
	if err := folder.checkSpace(math.MaxInt64); err == nil || !strings.Contains(err.Error(), "--temp-dir") {
		t.Errorf("an import that needs too much space: got %v, want an error", err)
	}
	if _, err := openImportFolder(dir, "", ""); err == nil || !strings.Contains(err.Error(), "another limpet import") {
		t.Errorf("a second import: got %v, want an error", err)
	}
	if err := folder.close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(folder.path); !os.IsNotExist(err) {
		t.Errorf("the folder still exists after the import: %v", err)
	}
	// An import that was killed before it wrote the marker.
	if err := os.Mkdir(dir+".import", 0o700); err != nil {
		t.Fatal(err)
	}
	if folder, err = openImportFolder(dir, "", ""); err != nil {
		t.Fatal(err)
	}
	if err := folder.close(); err != nil {
		t.Fatal(err)
	}
}

// TestImportKeepsFilesOfOthers checks that an import removes only files of earlier imports, whatever the
// names of the others are.
func TestImportKeepsFilesOfOthers(t *testing.T) {
	cleanEnv(t)
	write := func(file string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte("precious"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name string
		make func(dir string) (file, source string) // dir is the data directory
		want string
	}{
		{"a folder of somebody's", func(dir string) (string, string) {
			write(dir + ".import/limpet.db")
			return dir + ".import/limpet.db", dir + ".not"
		}, "did not create it"},
		{"the source in it", func(dir string) (string, string) {
			write(dir + ".import/snapshot.db")
			return dir + ".import/snapshot.db", dir + ".import/snapshot.db"
		}, "move it elsewhere"},
		{"what an import has left as a source", func(dir string) (string, string) {
			leaveInterruptedImport(t, dir)
			return dir + ".import/snapshot.db", dir + ".import/snapshot.db"
		}, "move it elsewhere"},
		{"by another name", func(dir string) (string, string) {
			leaveInterruptedImport(t, dir)
			if err := os.Symlink(dir+".import/snapshot.db", dir+".link"); err != nil {
				t.Fatal(err)
			}
			return dir + ".import/snapshot.db", dir + ".link"
		}, "move it elsewhere"},
		{"somebody's file beside", func(dir string) (string, string) {
			leaveInterruptedImport(t, dir)
			write(dir + ".import/limpet.db.mine")
			return dir + ".import/limpet.db.mine", dir + ".not"
		}, "limpet.db.mine"},
		{"a folder elsewhere", func(dir string) (string, string) {
			elsewhere := sim.TempDir(t)
			write(elsewhere + "/" + importMarkerName)
			write(elsewhere + "/snapshot.db")
			if err := os.Symlink(elsewhere, dir+".import"); err != nil {
				t.Fatal(err)
			}
			return elsewhere + "/snapshot.db", dir + ".not"
		}, "cannot create the temporary directory"},
	} {
		dir := filepath.Join(sim.TempDir(t), "limpet")
		file, source := c.make(dir)
		if _, err := limpet("import", "etcd", "--data-dir", dir, source); err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), dir+".import") {
			t.Errorf("%s: got %v, want an error with %q that names the folder", c.name, err, c.want)
		}
		if _, err := os.Stat(file); err != nil {
			t.Errorf("%s: the file is gone: %v", c.name, err)
		}
	}
}

// TestImportTempDir checks that an import writes its files into --temp-dir, and that --dry-run writes none
// beside the data directory.
func TestImportTempDir(t *testing.T) {
	cleanEnv(t)
	file := kineFile(t)
	dir, temp := filepath.Join(sim.TempDir(t), "limpet"), sim.TempDir(t)
	if err := os.WriteFile(dir+".import", nil, 0o600); err != nil { // where an import creates its folder by default
		t.Fatal(err)
	}
	if _, err := limpet("import", "kine", file, "--data-dir", dir); err == nil || !strings.Contains(err.Error(), dir+".import") {
		t.Errorf("without --temp-dir: got %v, want an error", err)
	}
	if out := mustRun(t, "import", "kine", file, "--data-dir", dir, "--dry-run"); !strings.Contains(out, "nothing was written") {
		t.Errorf("--dry-run printed %q", out)
	}
	out := mustRun(t, "import", "kine", file, "--data-dir", dir, "--temp-dir", temp)
	if !strings.Contains(out, "1 key,") {
		t.Errorf("--temp-dir printed %q", out)
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("files that were not removed: %v, %v", left, err)
	}
}

// TestImportWithoutRights checks that a user who may not write beside the data directory gets an error with
// the remedies, and can still use --dry-run.
func TestImportWithoutRights(t *testing.T) {
	cleanEnv(t)
	if os.Geteuid() == 0 {
		t.Skip("root may write everywhere")
	}
	above, file := sim.TempDir(t), kineFile(t)
	dir := filepath.Join(above, "limpet")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(above, 0o500); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Chmod(above, 0o700) })
	if _, err := limpet("import", "kine", file, "--data-dir", dir); err == nil || !strings.Contains(err.Error(), "--temp-dir") || !strings.Contains(err.Error(), "as root") {
		t.Errorf("without --temp-dir: got %v, want an error that mentions --temp-dir and root", err)
	}
	if _, err := limpet("import", "kine", file, "--data-dir", dir+"2", "--temp-dir", t.TempDir()); err == nil || !strings.Contains(err.Error(), "cannot be written") {
		t.Errorf("a data directory that cannot be created: got %v", err)
	}
	mustRun(t, "import", "kine", file, "--data-dir", dir+"2", "--dry-run")
	mustRun(t, "import", "kine", file, "--data-dir", dir, "--temp-dir", sim.TempDir(t))
}
