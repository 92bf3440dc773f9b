package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"limpet/internal/site"
)

// memberWithCopy returns a member that has its log below --wal-dir, and a copy of its data directory.
func memberWithCopy(t *testing.T) (original *Dir, copied string) {
	t.Helper()
	root := t.TempDir()
	original = makeTestMember(t, root+"/data", root+"/wal", "old")
	noError(t, os.CopyFS(root+"/copy", os.DirFS(original.path)))
	return original, root + "/copy"
}

// startIn opens a directory as a member does.
func startIn(path string) error {
	d, err := OpenDamaged(path)
	if err != nil {
		return err
	}
	_, err = d.PlaceRaftLog("")
	return errors.Join(err, d.Close())
}

func wantRefusalNaming(t *testing.T, err error, owner string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "belongs to the data directory "+owner) {
		t.Errorf("got %v, want a refusal that names %s", err, owner)
	}
}

func TestCopyCannotUseTheLog(t *testing.T) {
	for name, open := range map[string]func(string) (*Dir, error){
		"server": OpenDamaged, "recover": OpenExisting, "salvage": OpenForSalvage,
	} {
		t.Run(name, func(t *testing.T) {
			original, copied := memberWithCopy(t)

			_, err := open(copied)
			wantRefusalNaming(t, err, original.path)
			wantStartWith(t, original.path, "old old")
		})
	}
}

// TestRestoreIntoCopyKeepsTheLog repeats an unfinished restore, which removes its earlier log, in a copy.
func TestRestoreIntoCopyKeepsTheLog(t *testing.T) {
	original, copied := memberWithCopy(t)
	id := original.Identity()
	id.Restoring = true
	noError(t, writeIdentity(copied, id))

	_, err := BeginRestore(copied)
	wantRefusalNaming(t, err, original.path)
	wantStartWith(t, original.path, "old old")
}

func TestEraseOfCopyKeepsTheLog(t *testing.T) {
	original, copied := memberWithCopy(t)

	if left, err := Erase(copied); len(left) > 0 || err != nil || isPresent(copied) {
		t.Errorf("erase the copy: got %v and %v, want it removed", left, err)
	}
	wantStartWith(t, original.path, "old old")

	if _, err := Erase(original.path); err != nil || isPresent(original.RaftLog()) {
		t.Errorf("erase the original: got %v, want its log removed", err)
	}
}

// TestLostIdentityKeepsTheLog has the damage for which people try a salvage on a copy.
func TestLostIdentityKeepsTheLog(t *testing.T) {
	original, copied := memberWithCopy(t)
	walDir, member := filepath.Dir(original.RaftLog()), original.id.Member()
	noError(t, os.Remove(original.File(identityFile)), os.Remove(original.File(identityFile+".copy")))

	if got := GuessRaftDir(copied, walDir, member); got != "" {
		t.Errorf("the copy gets the log %s", got)
	}
	if got := GuessRaftDir(original.path, walDir, member); got != original.RaftLog() {
		t.Errorf("the original gets the log %q, want %s", got, original.RaftLog())
	}
}

// TestSameMemberIDGetsNoUsedLog is a second restore of one snapshot with --initial-cluster and the same --wal-dir.
func TestSameMemberIDGetsNoUsedLog(t *testing.T) {
	original, _ := memberWithCopy(t)
	d, err := BeginRestore(t.TempDir())
	noError(t, err)
	noError(t, d.Update(func(id *Identity) { id.MemberID = original.id.MemberID }))

	_, err = d.PlaceRaftLog(filepath.Dir(original.RaftLog()))
	wantRefusalNaming(t, errors.Join(err, d.Close()), original.path)
}

// TestLogFollowsTheData checks that a directory starts in its new place, and is protected from copies there.
func TestLogFollowsTheData(t *testing.T) {
	for name, moveTo := range map[string]func(d *Dir, to string) error{
		"renamed": func(d *Dir, to string) error { return os.Rename(d.path, to) },
		"linked":  func(d *Dir, to string) error { return os.Symlink(d.path, to) },
		"linked from the old place": func(d *Dir, to string) error {
			return errors.Join(os.Rename(d.path, to), os.Symlink(to, d.path))
		},
		"copied, and the old place emptied": func(d *Dir, to string) error {
			return errors.Join(os.CopyFS(to, os.DirFS(d.path)), os.RemoveAll(d.path), os.Mkdir(d.path, 0o700))
		},
		"with a new member in the old place": func(d *Dir, to string) error {
			return errors.Join(os.Rename(d.path, to), startIn(d.path))
		},
		"by Move, before the old files are removed": func(d *Dir, to string) error {
			noError(t, os.Mkdir(to, 0o700))
			_, err := Move(t.Context(), d.path, to, func(_, _ int64) {}, func() error { return nil })
			return err
		},
		"copied under an earlier release": func(d *Dir, to string) error {
			return errors.Join(os.CopyFS(to, os.DirFS(d.path)), os.Remove(d.RaftLog()+"/"+site.LogOwnerFile))
		},
	} {
		t.Run(name, func(t *testing.T) {
			original, copied := memberWithCopy(t)
			to := original.path + ".moved"

			noError(t, moveTo(original, to), startIn(to))
			wantStartWith(t, to, "old old")
			wantRefusalNaming(t, startIn(copied), original.path)
		})
	}
}

// TestNewLogHasAnOwner checks the logs that replace that of the first start.
func TestNewLogHasAnOwner(t *testing.T) {
	for name, replace := range map[string]func(string) error{"salvage": salvage, "restore": restoreStaged} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			d := switchCase{hasWALDir: true}.prepare(t, root)

			noError(t, replace(d.path), os.CopyFS(root+"/copy", os.DirFS(d.path)))
			wantRefusalNaming(t, startIn(root+"/copy"), d.path)
		})
	}
}

// TestLogWithinTheDirectoryMovesWithIt moves the directory twice, since the first start there changes the log's owner.
func TestLogWithinTheDirectoryMovesWithIt(t *testing.T) {
	root := t.TempDir()
	from := makeTestMember(t, root+"/data", root+"/data/wal", "old").path
	for _, to := range []string{root + "/second", root + "/third"} {
		noError(t, os.Rename(from, to))
		wantStartWith(t, to, "old old")
		noError(t, startIn(to))
		wantStartWith(t, to, "old old")
		from = to
	}
}

// TestOutdatedCopyOfTheLogIsNotUsed has a copy of the log in the data directory, while the log's own disk is missing.
func TestOutdatedCopyOfTheLogIsNotUsed(t *testing.T) {
	root := t.TempDir()
	d := makeTestMember(t, root+"/data", root+"/ssd/wal", "old")
	noError(t, os.Rename(root+"/ssd/wal", d.File("wal")))

	if err := startIn(d.path); err == nil || !strings.Contains(err.Error(), "mount that disk") {
		t.Errorf("got %v, want that the disk is missing", err)
	}
}
