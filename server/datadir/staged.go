package datadir

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"limpet/internal/damage"
	"limpet/internal/point"
)

// StagedFolder is a data directory inside the data directory. A restore makes a member there while the old one runs.
// One write of the identity decides between them, so a crash leaves the old member or the new one. See dataSwitch.
const StagedFolder = "restore.new"

// ClearStaged removes StagedFolder. If its member has already replaced the old one, its files are moved in first.
func ClearStaged(path string) error {
	if id, _ := ReadIdentity(path); !isStaged(path, id) {
		folder := filepath.Join(path, StagedFolder)
		if staged, _ := ReadIdentity(folder); staged.RaftDir != id.RaftDir {
			_, _ = Erase(folder) // for its own raft log on another disk
		}
		return point.RemoveAll(folder)
	}
	d, err := Open(path)
	if err != nil {
		return err
	}
	return d.Close()
}

// isStaged reports whether id is the identity in StagedFolder. Two restores may make members of the same ID.
func isStaged(path string, id Identity) bool {
	staged, err := ReadIdentity(filepath.Join(path, StagedFolder))
	return err == nil && staged.MemberID == id.MemberID && staged.RestoredAs == id.RestoredAs
}

// UseStaged replaces the member of a directory, which may be damaged or missing, by the one in StagedFolder. Tokens
// and snapshots stay. It returns the folder with the old data.
func UseStaged(path string) (folder string, err error) {
	d := &Dir{path: path}
	if d.id, err = ReadIdentity(d.File(StagedFolder)); err != nil {
		return "", err
	}
	if d.lock, err = lockDir(path); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	old, oldErr := ReadIdentity(path)
	if oldErr == nil && old.ClusterID == "" { // an interrupted rejoin may have moved the database without its WAL
		if err := (&Dir{path: path, id: old}).finishSwitch(); err != nil {
			return "", err
		}
	}
	d.id.OldData, d.id.OldRaftDir = oldDataFolder(old), old.RaftDir
	kept := &old
	if oldErr != nil {
		kept = nil
	}
	if err := d.replaceIdentity(d.id, kept); err != nil {
		return "", err
	}
	return d.File(d.id.OldData), d.finishSwitch()
}

// replaceIdentity saves id. First it makes the directory id.OldData, with the identity old unless that is nil.
func (d *Dir) replaceIdentity(id Identity, old *Identity) error {
	folder := d.File(id.OldData)
	err := os.MkdirAll(folder, 0o700)
	if err == nil && old != nil {
		err = writeIdentity(folder, *old) // if the old member has crashed, only its start recovers its last writes
	}
	// After a crash, the service's user must be able to move the files.
	if err := cmp.Or(err, d.giveToService(), syncFolders(folder, d.path)); err != nil {
		return err
	}
	return d.Save(id)
}

func (d *Dir) finishRestoreSwitch() error {
	h := damage.OpenHistory(d.path, slog.New(slog.DiscardHandler))
	d.markRepaired(h, cmp.Or(d.id.OldRaftDir, d.File(raftFolder)), "limpet restore")
	h.Save()
	old := []string{DatabaseFile + "*", raftFolder, PeersFile}
	return d.switchData(dataSwitch{staged: d.File(StagedFolder), aside: d.File(d.id.OldData), old: old})
}
