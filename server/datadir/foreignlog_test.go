package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestRootLeavesAForeignLogFolder has an identity in which the service's user has named a folder of root.
func TestRootLeavesAForeignLogFolder(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root changes owners")
	}
	const service = 4242
	closed := func(d *Dir, err error) error {
		if err != nil {
			return err
		}
		return d.Close()
	}
	for name, use := range map[string]func(string) error{
		"open":    func(dir string) error { return closed(Open(dir)) },
		"salvage": func(dir string) error { return closed(OpenForSalvage(dir)) },
		"restore": func(dir string) error { return closed(BeginRestore(dir)) },
		"erase": func(dir string) error {
			_, err := Erase(dir)
			return err
		},
	} {
		dir, id := t.TempDir(), newIdentity("")
		id.RaftDir, id.Restoring = t.TempDir(), name == "restore"
		file := filepath.Join(id.RaftDir, "shadow")
		err := errors.Join(os.WriteFile(file, nil, 0o600), writeIdentity(dir, id), os.Chown(dir, service, service))
		if err != nil {
			t.Fatal(err)
		}
		var stat syscall.Stat_t
		if err := use(dir); err == nil || syscall.Stat(file, &stat) != nil || stat.Uid != 0 {
			t.Errorf("%s: got %v and the owner %d, want a refusal that leaves root's file", name, err, stat.Uid)
		}
	}
}

func TestRootMakesALogFolderForTheService(t *testing.T) {
	dir, walDir := t.TempDir(), filepath.Join(t.TempDir(), "wal")
	if os.Chown(dir, 4242, 4242) != nil {
		t.Skip("only root changes owners")
	}
	d, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	_, err = d.PlaceRaftLog(walDir)
	var stat syscall.Stat_t
	if err := errors.Join(err, syscall.Stat(d.RaftLog(), &stat), d.Close()); err != nil || stat.Uid != 4242 {
		t.Errorf("got %v and the owner %d, want the service's", err, stat.Uid)
	}
	// The operator has made it anew.
	if err := errors.Join(os.RemoveAll(d.RaftLog()), os.Mkdir(d.RaftLog(), 0o700)); err != nil {
		t.Fatal(err)
	}
	if _, err := readOwnIdentity(dir); err != nil {
		t.Errorf("with root's empty folder: %v", err)
	}
}
