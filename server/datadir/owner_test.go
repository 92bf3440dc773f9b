package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestFilesOfRoot checks that a service gets the files that root has created in its directory, and no others.
func TestFilesOfRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	const service, other = 12345, 12346
	dir, log, elsewhere := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "shadow")
	d := opened(t, dir)
	id := d.Identity()
	id.RaftDir = log
	segment, snapshot := filepath.Join(log, "1.wal"), filepath.Join(dir, SnapshotsFolder)
	if err := errors.Join(d.Save(id), os.WriteFile(elsewhere, nil, 0o600), os.WriteFile(segment, nil, 0o600),
		os.WriteFile(d.File("photo.jpg"), nil, 0o600), os.WriteFile(d.Database(), nil, 0o600), os.Mkdir(snapshot, 0o700),
		os.Symlink(elsewhere, d.File(PeersFile)), os.Link(elsewhere, filepath.Join(snapshot, "link")),
		os.WriteFile(d.File(tokenFile), nil, 0o600), os.Chown(d.File(tokenFile), other, other), os.Chown(dir, service, service)); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(log, service, service); err != nil {
		t.Fatal(err)
	}
	closed(t, d)
	for path, want := range map[string]uint32{
		d.File(identityFile): service, d.File(lockFile): service, d.Database(): service, segment: service, snapshot: service,
		d.File("photo.jpg"): 0, elsewhere: 0, d.File(tokenFile): other,
	} {
		if got, ok := ownerID(path); !ok || got != want {
			t.Errorf("%s belongs to user %d, want %d", path, got, want)
		}
	}
}

func ownerID(path string) (uid uint32, ok bool) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, false
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return st.Uid, true
}
