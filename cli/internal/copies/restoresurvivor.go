package copies

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"limpet/archive"
	"limpet/cli/internal/change"
	"limpet/cli/internal/k3s"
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
	if err := r.restoreSecretsKey(line); err != nil {
		return err
	}
	r.result.note("the member's data in " + r.cfg.DataDir + " has survived, and was kept")
	return change.TakeOverData(r.config.owner, r.cfg.DataDir, r.cfg.WALDir)
}

// restoreSecretsKey searches the files of all servers for a missing key that the surviving Secrets need. It reads
// the database without its write-ahead log, so it may fail. limpet k3s setup then reports the missing key.
func (r *backupRestore) restoreSecretsKey(line *archive.Line) error {
	d := k3s.Installed()
	if _, err := os.Stat(d.SecretsKeyFile()); err == nil || !r.restoresK3s() {
		return nil
	}
	data := readK3sData(filepath.Join(r.cfg.DataDir, datadir.DatabaseFile), func(string) {})
	found := d.FindKeys(data, func(matches func([]byte) bool) []byte { return line.FindFile(r.c.Context, matches) })
	return d.WriteKeys(k3s.Keys{Secrets: found.Secrets})
}
