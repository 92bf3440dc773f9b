package copies

import (
	"fmt"
	"os"
	"strings"

	"limpet/archive"
	"limpet/cli/internal/change"
	"limpet/server/datadir"
)

func hasWholeMember(dir string) bool {
	id, err := datadir.ReadIdentity(dir)
	return err == nil && id.InCluster() && !id.Restoring && !id.Fresh
}

// checkSurvivor is checkDataDir, but accepts the data of the restored member itself, on a disk that has outlived the
// system's. Only install.sh gets this exception, since it has checked that the machine has no service.
func (r *backupRestore) checkSurvivor(line *archive.Line) error {
	dir := r.cfg.DataDir
	if os.Getenv("INSTALL_LIMPET_STEP") != "restore" || !hasWholeMember(dir) {
		return r.checkDataDir()
	}
	id, _ := datadir.ReadIdentity(dir) // hasWholeMember has read it
	cluster, _, _ := strings.Cut(line.Cluster(), ".")
	member := strings.TrimLeft(id.MemberID, "0")
	remedy := ""
	switch {
	case r.target != archive.Target{} || r.config.isTrial():
		remedy = "omit --at, --rev and an empty --backup"
	case strings.TrimLeft(id.ClusterID, "0") != strings.TrimLeft(cluster, "0"):
		remedy = "choose its backup with --cluster " + strings.TrimLeft(id.ClusterID, "0")
	case r.old != nil && fmt.Sprintf("%x", r.old.Member) != member && !r.c.IsSet("member"):
		remedy = "choose its settings with --member " + member
	default:
		r.result.KeptData = dir
		return nil
	}
	return fmt.Errorf("%s contains a member's data, which may be newer than the backup. To keep that data, %s. To "+
		"restore the backup's data instead, give an empty directory with --data-dir", dir, remedy)
}

// restoreAroundData restores everything but the data. The member keeps its ID and its place in the cluster.
func (r *backupRestore) restoreAroundData(line *archive.Line) error {
	if err := r.restoreFiles(line, 0); err != nil {
		return err
	}
	if err := r.config.write(); err != nil {
		return err
	}
	r.result.note("the member's data in " + r.cfg.DataDir + " has survived, and was kept. " +
		"To replace it by the backup's, run sudo limpet restore afterwards")
	return change.TakeOverData(r.config.owner, r.cfg.DataDir, r.cfg.WALDir)
}
