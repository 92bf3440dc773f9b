package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"limpet/backup/place"
	"limpet/backup/snapshot"
	"limpet/cluster/report"
	"limpet/internal/disks"
	"limpet/internal/fileutil"
	"limpet/internal/safefile"
	"limpet/internal/shell"
	"limpet/server/datadir"
	"limpet/server/settings"
)

// newDataFolders returns the folders for data that the old settings do not name.
func (c *Change) newDataFolders(o Options) []string {
	return slices.DeleteFunc([]string{c.next.DataDir, c.next.WALDir}, func(dir string) bool {
		return !c.isInstalled(o) || dir == "" || dir == c.old.DataDir || dir == c.old.WALDir
	})
}

// backupFolders returns the folders for copies that the caller has named. The mounts of others may hang.
func (c *Change) backupFolders(o Options) (dirs []string) {
	for key, dir := range map[string]string{"backup": c.next.Backup.Place, "snapshot-dir": c.next.Snapshots.Dir} {
		if c.isInstalled(o) && slices.Contains(c.named, key) && filepath.IsAbs(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// makeDataFolder gives the service a new or empty folder. It leaves any other as it is.
func (c *Change) makeDataFolder(ctx context.Context, dir string) error {
	if !datadir.CanMoveTo(dir) && !isUnprepared(dir) {
		return nil
	}
	defer syscall.Umask(syscall.Umask(0o022)) // the service must get through the parents
	err := cmp.Or(os.MkdirAll(fileutil.Resolve(dir), 0o755), os.Chmod(dir, 0o700))
	if err == nil && c.Owner != nil {
		err = os.Chown(dir, c.Owner.UID, c.Owner.GID)
		if left := filepath.Join(dir, "snapshots"); err == nil && exists(left) { // an uninstallation leaves them
			_, err = Output(ctx, "sh", "-c", giveSnapshots, "sh", left, fmt.Sprintf("%d:%d", c.Owner.UID, c.Owner.GID))
		}
	}
	if err != nil {
		return fmt.Errorf("%w: the service needs its own directory, on a file system with owners, such as ext4", err)
	}
	for top := dir; err == nil && top != "/" && snapshot.IsOnSameDisk(top, dir); top = filepath.Dir(top) {
		err = safefile.SyncDir(top)
	}
	return err
}

// TakeOverData gives a member's directories to the service's user, who may have another ID on a new system. It changes
// only the files of the data directory's owner, since walDir may be shared, and follows no links within a directory.
// The data directory itself comes last, so that an interrupted call can be repeated.
func TakeOverData(owner *safefile.Owner, dataDir, walDir string) error {
	var stat syscall.Stat_t
	if owner == nil || syscall.Stat(dataDir, &stat) != nil || int(stat.Uid) == owner.UID {
		return nil
	}

	for _, dir := range []string{cmp.Or(walDir, dataDir), dataDir} {
		root, err := os.OpenRoot(dir)
		if err != nil {
			return err
		}
		err = fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
			info, _ := root.Lstat(name)
			isLast := name == "." && dir == dataDir
			if err != nil || isLast || info == nil || info.Sys().(*syscall.Stat_t).Uid != stat.Uid {
				return err
			}
			return root.Lchown(name, owner.UID, owner.GID)
		})
		if err := errors.Join(err, root.Close()); err != nil {
			return fmt.Errorf("give %s to the service's user: %w", dir, err)
		}
	}
	return os.Chown(dataDir, owner.UID, owner.GID)
}

// TryBackup returns an error if Apply would refuse the change, or if the service could not write to the folder of the
// backup. It makes that folder, and leaves all warnings to Apply.
func (c *Change) TryBackup(ctx context.Context, o Options) error {
	quiet := *c
	quiet.warnings = io.Discard
	defer quiet.endTurn(ctx)
	if err := quiet.check(ctx, o); err != nil || place.IsBucket(quiet.next.Backup.Place) {
		return err
	}
	if err := quiet.makeBackupFolder(ctx, quiet.next.Backup.Place); err != nil {
		return fmt.Errorf("there is no backup until %w. Then run this command again", err)
	}
	return nil
}

// ownNames has patterns of grep for what limpet names by itself in a folder of backups or snapshots.
const ownNames = ` -E -e 'cluster-[0-9a-f]+(\.[0-9]+)?' -e '.*-[0-9a-f]{16}(-[0-9].*|\.json.*)'` +
	` -e '\.(limpet-[0-9_]+\.part|last-restore.*|restoring)' `

// giveSnapshots is a script that gives the folder $1, and limpet's files in it, to $2.
const giveSnapshots = `chown -h "$2" "$1" && ls -A "$1" | grep -x` + ownNames + `|
	while read -r name; do chown -h "$2" "$1/$name" || exit; done`

// findOthers is a script that sets $others to the names in the folder $1 that are not limpet's. It leaves out a
// desktop's trash, and empty hidden files such as .mounted.
const findOthers = `names=$(cd "$1" && find . -mindepth 1 -maxdepth 1 ! \( -name '.*' -type f -size 0 \)) || exit
	others=$(printf %s "$names" | cut -c 3- | grep -vx -e 'lost\+found|\.Trash-[0-9]+'` + ownNames + `); `

// giveFolder is a script that lets the group $2 write to the folder $1, unless findOthers finds something there. $3 is
// the user who gets the folder, or empty.
const giveFolder = findOthers + `[ -z "$others" ] && chown "$3:$2" "$1" && { [ -n "$3" ] || chmod g+rwx "$1"; }`

// otherUserError says how the service's user gets the ID with which the other nodes write to dir. If this machine has
// given that ID away, all nodes must change to another one.
func (c *Change) otherUserError(dir string, id int) error {
	where := "here"
	if other, err := user.LookupId(strconv.Itoa(id)); err == nil {
		id = cmp.Or(c.Owner, new(safefile.Owner)).UID
		where = fmt.Sprintf("on each other node, since their ID belongs to %s here", other.Username)
	}

	return fmt.Errorf("the user limpet has the same ID on all nodes that write to %s. Run this %s:\n    %s\n"+
		"For NFS with root_squash, see limpet help places/nfs",
		dir, where, shell.Line("sudo", "sh", "-c", c.changeUserScript(&c.next, id, dir)))
}

// changeUserScript returns a script that gives the service's user another ID, together with its files and those in
// more. It restarts the service.
func (c *Change) changeUserScript(cfg *settings.Config, id int, more ...string) string {
	name := c.serviceName()
	dirs := []string{c.beside("."), cfg.DataDir, c.defaultDataDir() + ".site", cfg.WALDir, cfg.Snapshots.Dir}
	dirs = slices.DeleteFunc(append(dirs, more...), func(path string) bool { return path == "" })
	return fmt.Sprintf("%s; usermod -u %d limpet && find %s -nouser -exec chown -h limpet {} +; %s",
		shell.Line(command(name, "stop")...), id, shell.Line(dirs...), shell.Line(command(name, "start")...))
}

// takeBackupOwnerID gives a user that install.sh has just made the ID with which the cluster writes its backup.
func (c installation) takeBackupOwnerID(ctx context.Context, r *report.Report) {
	const firstIDOfPeople = 1000
	dir := settings.ClusterBackupFlags(r)["backup"]
	if installer("NEW_USER") == "" || !filepath.IsAbs(dir) {
		return
	}
	owner, _ := safefile.OwnerOf(dir) // doctor reports a directory that this node cannot see
	if owner == nil || owner.UID >= firstIDOfPeople {
		return
	}
	if _, err := user.LookupId(strconv.Itoa(owner.UID)); err == nil {
		return // the service's user has that ID, or another one needs it
	}

	c.info("giving the user limpet the ID %d, which owns the cluster's backup in %s", owner.UID, dir)
	script := fmt.Sprintf("%s && test $(id -u limpet) = %d", c.changeUserScript(&c.old, owner.UID), owner.UID)
	if _, err := Output(ctx, "sh", "-c", script); err != nil {
		c.alert("that has failed: %v. Run limpet doctor", err)
	}
}

// makeBackupFolder lets the service write to dir. Its error continues the words "there is no backup until".
// On NFS with root_squash, root may change nothing. But the owner of a folder can give it to one of its groups.
func (c *Change) makeBackupFolder(ctx context.Context, dir string) error {
	if point := fileutil.MissingMount("/", dir, fileutil.EmptyParent); point != "" {
		return fmt.Errorf("a disk is mounted at %s", point)
	}
	service := *cmp.Or(c.Owner, new(safefile.Owner))
	uid, gid := strconv.Itoa(service.UID), strconv.Itoa(service.GID)
	canWrite := func() bool { return runAs(ctx, service, `mkdir -m 700 "$1"; test -d "$1" -a -w "$1"`, dir) }
	if !canWrite() {
		isNew := os.Mkdir(dir, 0o700) == nil
		id, _ := datadir.ReadIdentity(c.next.DataDir) // on a restored card, the user may have another ID than before
		var stat syscall.Stat_t
		mayGive := syscall.Stat(dir, &stat) == nil && (isNew || stat.Uid == 0 || id.Fresh)
		if mayGive && !runAs(ctx, safefile.Owner{}, giveFolder, dir, gid, uid) {
			runAs(ctx, safefile.Owner{UID: int(stat.Uid), GID: service.GID}, giveFolder, dir, gid, "")
		}
	}
	_ = safefile.SyncDir(filepath.Dir(filepath.Clean(dir))) // root may be squashed

	canEnter := func(parent string) bool { return !runAs(ctx, service, `test -d "$1" -a ! -x "$1"`, parent) }
	if parent := fileutil.ClosedParent(dir, canEnter); parent != "" {
		return fmt.Errorf("the service's user may enter %s. Mount the disk elsewhere, or run as root: %s",
			parent, shell.Line("chmod", "o+x", parent))
	}
	used, _ := filepath.Glob(filepath.Join(dir, "cluster-*"))
	if owner, _ := safefile.OwnerOf(dir); len(used) > 0 && owner != nil && owner.UID != service.UID && !canWrite() {
		return c.otherUserError(dir, owner.UID)
	}
	if !canWrite() {
		const printFirst = findOthers + `printf %s "$others" | head -n 1`
		other, _ := Output(ctx, "sh", "-c", printFirst, "sh", dir) // root may be squashed
		if other != "" {
			return fmt.Errorf("the service's user may write to %s. limpet has not taken it over, since "+
				"it contains %q. Use an empty directory, or run as root: %s", dir, other, shell.Line("chown", uid, dir))
		}
		return fmt.Errorf("%s exists, and the service's user may write to it. Nodes that share the directory need "+
			"the same ID for that user. "+
			"Mount the directory's disk, and run this here (for NFS with root_squash, on the NFS server): "+
			"install -d -o %s -m 700 DIR", dir, uid)
	}
	switch disks.Of(dir).Compare(disks.Of(c.next.DataDir)) {
	case disks.SameDisk:
		c.warn("%s is on the same disk as the data, and would be lost with it: use another disk", dir)
	case disks.InMemory:
		c.warn("%s is in memory, and would be lost at the next boot: use a disk", dir)
	}
	return nil
}

// runAs reports whether a script of sh succeeds for a user. All threads of this process have the same user, so it
// cannot try that itself.
func runAs(ctx context.Context, who safefile.Owner, script string, args ...string) bool {
	ids := &syscall.Credential{Uid: uint32(who.UID), Gid: uint32(who.GID)}
	groups, _ := Output(ctx, "id", "-G", strconv.Itoa(who.UID))
	for group := range strings.FieldsSeq(groups) {
		if id, err := strconv.ParseUint(group, 10, 32); err == nil {
			ids.Groups = append(ids.Groups, uint32(id))
		}
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{"-c", script, "sh"}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: ids}
	return cmd.Run() == nil
}

// LookUpOwner returns the IDs of a user, or nil if the name is empty.
func LookUpOwner(name string) (*safefile.Owner, error) {
	if name == "" {
		return nil, nil
	}
	u, err := user.Lookup(name)
	if err != nil {
		return nil, fmt.Errorf("--token-owner: %w", err)
	}
	uid, err := strconv.Atoi(u.Uid)
	if err != nil {
		return nil, fmt.Errorf("--token-owner: %w", err)
	}
	gid, err := strconv.Atoi(u.Gid)
	return &safefile.Owner{UID: uid, GID: gid}, err
}
