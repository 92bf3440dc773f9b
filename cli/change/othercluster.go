package change

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"limpet/backup"
	"limpet/backup/place"
	"limpet/internal/shell"
	"limpet/internal/site"
	"limpet/internal/wait"
	"limpet/server/datadir"
	"limpet/server/offline"
)

// listTimeout is how long the backup destination may give no answer.
const listTimeout = 30 * time.Second

// checkOtherCluster refuses a backup destination in which the cluster's name belongs to an unrelated cluster. A node
// that was set up anew would otherwise report a healthy backup of no data, and a restore could not choose by the name.
// Force does not skip this check, since scripts give it for restarts.
func (c *Change) checkOtherCluster(ctx context.Context, o Options) error {
	dir := c.next.DataDir
	if hasMember(c.old.DataDir) && !hasMember(dir) { // the data is about to move
		dir = c.old.DataDir
	}
	id, err := datadir.ReadIdentity(dir)
	isWaiting := err == nil && !id.InCluster()
	isNew := isWaiting || errors.Is(err, os.ErrNotExist)
	if !c.beginsNamedBackup(id) {
		return nil
	}

	lines, err := c.linesOfName(ctx)
	if err != nil {
		err = fmt.Errorf("could not check whether the backup destination has another cluster named %s: %w",
			c.next.ClusterName, err)
		if isNew && isOwnersTrial(o) { // user data relies on this answer before it starts an empty cluster
			return err
		}
		c.warn("%v", err)
		return nil
	}

	// One related line is enough: the owner may have chosen it among several for a restore.
	if len(lines) == 0 || slices.ContainsFunc(lines, func(l *backup.Line) bool { return isRelated(id, l) }) {
		return nil
	}
	if !id.InCluster() && c.joinsClusterOf(ctx, lines) {
		return nil
	}
	return c.otherClusterError(id, lines)
}

// isOwnersTrial reports whether the owner has asked for a dry run on the node itself. install.sh also makes one of its
// own before a restart, and an image is built on another machine.
func isOwnersTrial(o Options) bool {
	isScriptsOwn := o.ByInstaller && installer("DRY_RUN") == ""
	return o.DryRun && !isScriptsOwn && installer("IMAGE") == ""
}

// joinsClusterOf reports whether the cluster of one of the lines runs, and has the new member's token. A node that
// replaces another one has the settings of a founder, but joins that cluster.
func (c *Change) joinsClusterOf(ctx context.Context, lines []*backup.Line) bool {
	next := c.next
	if c.token != "" {
		next.Token, next.TokenFile = c.token, ""
	}
	if next.BootstrapExpect <= 1 || next.Token+next.TokenFile == "" {
		return false
	}

	sight, _ := offline.Look(ctx, next, "") // after an error, it has found nothing
	return slices.ContainsFunc(lines, func(l *backup.Line) bool {
		isOfLine := func(found site.Cluster) bool { return found.ID == site.ID(clusterOf(l.Cluster())) }
		return slices.ContainsFunc(sight.Others, isOfLine)
	})
}

// beginsNamedBackup reports whether the member may begin to upload under a name that is new in its destination.
func (c *Change) beginsNamedBackup(id datadir.Identity) bool {
	next := &c.next
	switch {
	case next.ClusterName == "", next.Backup.Place == "":
		return false
	case !id.InCluster():
		onlyJoins := searches(*next) && next.BootstrapExpect <= 1
		return !onlyJoins && next.InitialClusterState != "existing" && !next.RestoreIfEmpty
	}

	isChanged := backupPlaceOf(next) != backupPlaceOf(&c.old) || next.ClusterName != c.old.ClusterName
	isRetried := id.Backup.Line == "" && slices.Contains(c.named, "backup")
	return isChanged || isRetried
}

// linesOfName returns the lines in the backup destination that have the cluster's name.
func (c *Change) linesOfName(ctx context.Context) ([]*backup.Line, error) {
	dest := c.Destination
	if dest == nil {
		opened, err := place.OpenObjects(c.next.Backup.Place, c.next.Snapshots.S3)
		if err != nil {
			return nil, err
		}
		defer opened.Close()
		dest = opened
	}
	if dir := c.next.Backup.Place; !place.IsBucket(dir) && !exists(filepath.Clean(dir)) {
		return nil, nil
	}

	ctx, cancel := wait.WhileProgress(ctx, listTimeout)
	defer cancel()
	lines, _, err := backup.RecentLinesNamed(ctx, dest, c.next.ClusterName)
	return lines, err
}

// isRelated reports whether l is the backup of the member's cluster, or of a cluster that this one replaces.
func isRelated(id datadir.Identity, l *backup.Line) bool {
	cluster := clusterOf(l.Cluster())
	isOwn := cluster == id.Cluster() || cluster == clusterOf(id.Backup.From)
	return isOwn || site.Replaces(id.Site.Origin, site.ID(cluster))
}

// clusterOf returns the ID in the name of a line, or 0.
func clusterOf(line string) uint64 {
	text, _, _ := strings.Cut(line, ".")
	id, _ := strconv.ParseUint(text, 16, 64)
	return id
}

// otherClusterError says how to restore the lines, and how to begin anew.
func (c *Change) otherClusterError(id datadir.Identity, lines []*backup.Line) error {
	name, dest := c.next.ClusterName, backupPlaceOf(&c.next)
	restore := shell.New("sudo", "limpet", "restore", dest, "--cluster", name)
	if c.Service == nil || !id.InCluster() {
		restore = shell.New("sh", "install.sh", "--restore-from", dest, "--cluster-name", name)
		if c.next.DataDir != c.defaultDataDir() {
			restore = restore.With("--data-dir", c.next.DataDir)
		}
		if slices.ContainsFunc(lines, func(l *backup.Line) bool { return l.Summary().Encrypted }) {
			restore = restore.With("--recovery-key-file", "recovery-key")
		}
	}

	joinAdvice := ""
	if !id.InCluster() {
		joinAdvice = "If that cluster still runs, do not restore it: " +
			"join it with the command of limpet member add-node.\n"
	}

	var folders []string
	for _, l := range lines {
		folders = append(folders, "cluster-"+l.Cluster())
	}
	return fmt.Errorf("%s has the backup of another cluster named %s. To get its data back, run this with its "+
		"recovery key at hand:\n\n    %v\n\n%sTo begin anew, choose another --cluster-name or another destination, "+
		"or move %s out of this one", dest, name, restore, joinAdvice, strings.Join(folders, " and "))
}
