package datadir

import (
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

// checkLogOwner returns an error if the raft log in folder belongs to another data directory than path.
func checkLogOwner(path, folder string) error {
	text, err := os.ReadFile(filepath.Join(folder, site.LogOwnerFile))
	owner := strings.TrimSuffix(string(text), "\n")
	if folder == "" || err != nil || HasFiles(owner) != nil || checkNotMoved(owner) != nil {
		return nil
	}

	id, err := ReadIdentity(owner)
	usesLog := id.RaftDir == folder || IsLost(err)
	// A restore hands the log from StagedFolder to the directory around it.
	if !usesLog || filepath.Base(owner) == StagedFolder || fileutil.IsSameFile(owner, path) {
		return nil
	}
	return fmt.Errorf("the raft log in %s belongs to the data directory %s, so %s cannot use it. If you have moved "+
		"the data, rename or delete %[2]s. Otherwise work on that directory", folder, owner, path)
}

// claimLog makes d the owner of its raft log, if that is below --wal-dir.
func (d *Dir) claimLog() {
	if folder := d.Identity().RaftDir; folder != "" {
		owner := []byte(fileutil.Resolve(d.path) + "\n")
		// A member must also start on a full disk. The next start tries again.
		_ = safefile.WriteFor(filepath.Join(folder, site.LogOwnerFile), owner, 0o644, serviceOf(d.path))
	}
}
