package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"limpet/backup/place"
	"limpet/certs/trust"
	"limpet/cli/program"
	"limpet/cluster/report"
	"limpet/internal/fileutil"
	"limpet/internal/shell"
	"limpet/server/datadir"
	"limpet/server/settings"
)

// installer returns a variable that install.sh passes for a step. They are private between a script and the program of
// the same release. If their meaning changes, raise the fact installer.
func installer(name string) string { return os.Getenv("INSTALL_LIMPET_" + name) }

// installation is a Change that install.sh has asked for.
type installation struct{ *Change }

// InstallStep does the step for which install.sh or a package has called limpet config set. Unless isDone is set, the
// caller goes on with Apply.
func InstallStep(ctx context.Context, change *Change, o Options) (isDone bool, err error) {
	c := installation{change}
	switch installer("STEP") {
	case "check":
		owned := c.Value("backup") // the service's user gets the ID that owns this directory
		if hasMember(c.dataDir()) {
			owned = c.dataDir()
		}
		c.say("%s", owned)
		c.warnOfLostSettings()
		return true, cmp.Or(c.checkIdentity(), c.checkRestore(), c.checkDisk("data-dir", c.dataDir(), c.old.DataDir),
			c.checkDisk("wal-dir", c.Value("wal-dir"), c.old.WALDir), c.checkNewDataDir(),
			c.checkKey(ctx, c.Service == nil))
	case "set":
		c.makeToken(o)
		err = c.closePort()
		return err != nil, err
	case "package":
		return true, c.closePackagePort(ctx)
	case "finish":
		return true, c.finishInstall(ctx)
	case "warn":
		r := fetchReport(ctx, c.dataDir())
		if err := c.checkAdmitted(r); err != nil {
			return true, err
		}
		c.takeBackupOwnerID(ctx, r)
		c.warnOfWaiting(r)
		c.Node().WarnOfLostAuth(ctx, c.warnings)
		c.warnOfDifferences(r)
		c.warnOfMachine(ctx)
		return true, c.checkNotApart(ctx, func() *report.Report { return fetchReport(ctx, c.dataDir()) })
	case "next":
		c.printNextSteps(fetchReport(ctx, c.dataDir()))
		return true, nil
	}
	return false, nil
}

func (c *Change) serviceName() string { return filepath.Base(c.beside(".")) }

func (c *Change) defaultDataDir() string { return "/var/lib/" + c.serviceName() }

func (c installation) dataDir() string { return cmp.Or(c.Value("data-dir"), c.defaultDataDir()) }

func hasMember(dir string) bool { return datadir.HasFiles(dir) == nil }

// searches reports whether a member with these settings looks for a cluster to join.
func searches(cfg settings.Config) bool { return len(cfg.Join) > 0 || cfg.Discover }

// ExpectsOthers reports whether a member with these settings looks for a cluster, or waits for other founders.
func ExpectsOthers(cfg *settings.Config) bool { return cfg.BootstrapExpect > 1 || searches(*cfg) }

// peerKeys are the settings with which members find or trust each other as in etcd. Such members may have no token.
var peerKeys = []string{
	"listen-peer-urls", "initial-advertise-peer-urls", "initial-cluster", "initial-cluster-state", "discovery",
	"discovery-srv", "discovery-endpoints", "peer-cert-file", "peer-auto-tls",
}

// makeToken makes the cluster's token on its first machine, so that members that expect each other have it before any
// of them starts. A member that joins must be given the token.
func (c installation) makeToken(o Options) {
	_, next, _ := c.Read() // Apply reports the error
	flags := c.Flags()
	hasPeers := slices.ContainsFunc(peerKeys, func(key string) bool { return cmp.Or(flags[key], "false") != "false" })
	isNew := c.before == nil && c.token == "" && next.TokenFile == "" && !hasMember(c.dataDir())
	needsGivenToken := next.BootstrapExpect == 0 && searches(next)
	if !isNew || needsGivenToken || hasPeers || installer("IMAGE") != "" {
		return
	}
	c.token = trust.GenerateToken()
	if !o.DryRun {
		c.say("generating the cluster's token")
	}
	if next.BootstrapExpect > 1 && installer("SUDO_USER") != "" {
		c.warn("LIMPET_TOKEN is not set (sudo drops variables). All nodes except the first need it")
	}
}

// checkIdentity refuses an image whose copies would share a token or IDs, and a new member whose token was lost.
func (c installation) checkIdentity() error {
	isGiven := c.token != "" || slices.Contains(c.named, "token-file")
	switch {
	case installer("DROPPED_TOKEN") != "" && c.before == nil && !isGiven:
		return errors.New("without LIMPET_TOKEN, this node would not get the cluster's token")
	case installer("IMAGE") == "":
	case isGiven || installer("RESTORE_FROM") != "":
		return errors.New("--image cannot be combined with a token or a restore. Set the token, or restore, " +
			"later on each node")
	case exists(c.old.TokenFile) || hasMember(c.old.DataDir) || hasMember(c.dataDir()):
		return errors.New("this machine has a token or a member, which every copy of the image would share: " +
			"uninstall limpet first")
	}
	return nil
}

// replaceAdvice says how a backup can replace the member's data. A member that has a backup is not on a new card, so
// it must not be told to uninstall k3s.
func (c installation) replaceAdvice() string {
	inPlace := "To replace the data of a working node, run sudo limpet restore"
	keys := c.old.Snapshots.S3
	if place.IsBucket(installer("RESTORE_FROM")) && keys.AccessKey+keys.CredentialsFile != "" {
		inPlace = "An uninstall deletes the bucket's credentials in " + c.beside(".") + ", so keep a copy. " + inPlace
	}
	script := c.serviceName() + "-uninstall.sh"
	if c.old.Backup.Place != "" {
		return inPlace + ". To replace its settings too, run " + script + " first"
	}
	return fmt.Sprintf("%s.\nOnly on a new card, uninstall as below, and repeat this command. %s.\n    %s",
		inPlace, UninstallWarning, cmp.Or(c.Service.UninstallLine(&c.old), script))
}

// checkRestore refuses a restore whose disk is missing, or that would replace data. An interrupted one can be repeated.
func (c installation) checkRestore() error {
	from := installer("RESTORE_FROM")
	if point := fileutil.MissingMount("/", from, fileutil.EmptyParent); filepath.IsAbs(from) && point != "" {
		return fmt.Errorf("no disk is mounted at %s, so %s cannot be read: mount its disk", point, from)
	}
	for _, dir := range []string{c.old.DataDir, c.dataDir()} {
		id, _ := datadir.ReadIdentity(dir)
		hasOutlivedSystem := c.Service == nil && id.InCluster() && !id.Fresh // limpet restore keeps such data
		if from != "" && hasMember(dir) && !id.Restoring && !hasOutlivedSystem {
			return fmt.Errorf("%s contains a member's data. To keep the data, omit --restore-from. To restore only "+
				"settings and files, first run %s-uninstall.sh --keep-data.\n%s",
				dir, c.serviceName(), c.replaceAdvice())
		}
	}
	return nil
}

// warnOfLostSettings is for a first installation on data that has outlived its system.
func (c installation) warnOfLostSettings() {
	id, _ := datadir.ReadIdentity(c.dataDir())
	if c.before == nil && id.Backup.Line != "" && c.Value("backup")+installer("RESTORE_FROM") == "" {
		c.alert("%s has a member's data, but this system lacks its settings, such as those of its backup. To get "+
			"them back, run %s-uninstall.sh --keep-data, then install.sh --restore-from: "+
			"see limpet help failed-node/the-data-has-survived-on-another-disk",
			c.dataDir(), c.serviceName())
	}
}

// checkDisk checks the directory that key names, and that was old before. An installed member may keep one in memory,
// so that it can be upgraded. But it must not begin empty while its data may be on a missing disk, or still in the
// default directory after an edit of the settings.
func (c installation) checkDisk(key, dir, old string) error {
	if dir == "" {
		return nil
	}
	sign := fileutil.EmptyParent // the directory was there before, so its disk may have been mounted anywhere
	if dir != old {
		sign = fileutil.EmptyInMnt
	}
	if at := fileutil.MissingMount("/", dir, sign); at != "" && isUnprepared(dir) {
		remedy := "mount it, or use another directory"
		if fileutil.MissingMount("/", dir, fileutil.InFstab) == "" { // a new directory does not overrule fstab
			remedy += ", or create " + dir + " yourself"
		}
		return fmt.Errorf("no disk is mounted at %s: %s", at, remedy)
	}
	if dir != old {
		return program.CheckLasting(key, dir)
	}
	hasLostData := c.Service != nil && !hasMember(c.old.DataDir) && installer("RESTORE_FROM") == ""
	mayBeElsewhere := fileutil.IsOnRootMount("/", dir) || hasMember(c.defaultDataDir())
	if hasLostData && isUnprepared(dir) && mayBeElsewhere && !c.Service.createsDir(dir) {
		return fmt.Errorf("the member's data is not in %s: mount its disk, or set --data-dir to the directory that "+
			"contains the data. To restore the data or to start without it, first run as root: "+
			"install -d -m 700 -o %s -g %[2]s %[1]s", shell.Word(dir), c.Service.User)
	}
	return nil
}

// checkNewDataDir refuses a directory in which a new member would not start, since the service manager would try that
// again and again. checkMove looks at the target of a move.
func (c installation) checkNewDataDir() error {
	moves := c.old.DataDir != "" && c.old.DataDir != c.dataDir()
	if moves || hasMember(c.dataDir()) || installer("RESTORE_FROM") != "" {
		return nil
	}
	return datadir.Inspect(c.dataDir())
}

// isUnprepared reports whether dir is missing, or is root's and has only what an uninstallation leaves.
func isUnprepared(dir string) bool {
	var stat syscall.Stat_t
	_ = syscall.Stat(dir, &stat) // if dir is missing, the owner stays 0
	return dir != "" && stat.Uid == 0 && program.HasOnly(dir, "lost+found", "snapshots")
}

// finishInstall gives the service, whose main file install.sh has written, its directories and its other files.
func (c installation) finishInstall(ctx context.Context) error {
	for _, dir := range []string{c.dataDir(), c.old.WALDir} {
		if isUnprepared(dir) {
			if err := c.makeDataFolder(ctx, dir); err != nil {
				return err
			}
		}
	}
	if c.Service == nil {
		return fmt.Errorf("no service is installed for %s", c.file)
	}
	paths := c.Service.Service
	if err := ReadServicePaths(&paths, ""); err != nil {
		return err
	}
	return c.Service.update(ctx, paths)
}
