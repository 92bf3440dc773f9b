package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"limpet/internal/fileutil"
	"limpet/internal/site"
	"limpet/safefile"
)

// A copy of a data directory names the same log below --wal-dir as the original. So the log's folder has a file with
// the path of the one directory that may change it. That path counts only while a member there still uses the log:
// a directory that was moved takes its log along, and so does one of a release that wrote no such file.

var errLogOfOther = errors.New("belongs to the data directory")

// checkLogOwner returns errLogOfOther if the raft log in folder belongs to another data directory than path.
func checkLogOwner(path, folder string) error {
	text, _ := os.ReadFile(filepath.Join(folder, site.LogOwnerFile)) // a member must start without this file
	owner := strings.TrimSuffix(string(text), "\n")
	id, err := ReadIdentity(owner)
	hasMember := HasFiles(owner) == nil && checkNotMoved(owner) == nil
	usesLog := id.RaftDir == folder || IsLost(err)
	isStaging := filepath.Base(owner) == StagedFolder // a restore hands its log to the directory around it
	if folder == "" || !hasMember || !usesLog || isStaging || fileutil.IsSameFile(owner, path) {
		return nil
	}

	return fmt.Errorf("the raft log in %s %w %s, so %s cannot use it. Work on that directory; "+
		"or, if you have moved the data away from there, rename it", folder, errLogOfOther, owner, path)
}

// claimLog makes d the owner of its raft log, if that is below --wal-dir.
func (d *Dir) claimLog() {
	if folder := d.Identity().RaftDir; folder != "" {
		owner := []byte(fileutil.Resolve(d.path) + "\n")
		// A member must also start on a full disk. The next start tries again.
		_ = safefile.WriteFor(filepath.Join(folder, site.LogOwnerFile), owner, 0o644, serviceOf(d.path))
	}
}
