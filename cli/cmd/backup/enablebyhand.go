package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"limpet/backup/place"
	"limpet/cli/cmdline"
	"limpet/cli/program"
	"limpet/internal/fileutil"
	"limpet/internal/safefile"
	"limpet/internal/shell"
	"limpet/server/admin"
)

// shareOwnFlags is the action of limpet backup enable --data-dir. It orders a cluster to use the backup flags of a
// member, whose settings this command cannot change. Only the members can test the destination: they may have another
// user, other mounts and other credentials than this command.
func shareOwnFlags(c *cli.Context, dest string) error {
	for _, f := range c.Command.Flags {
		name := f.Names()[0]
		if cmdline.IsOnCommandLine(c, name) && !slices.Contains([]string{"data-dir", "place", "output"}, name) {
			return fmt.Errorf("with --data-dir, the member's own flags count: omit --%s", name)
		}
	}

	dir := c.String("data-dir")
	running, err := admin.Of(dir).Settings(c.Context)
	if err != nil {
		return err
	}
	if place.FullPlace(running.Flags["backup"], place.S3{}) != place.FullPlace(dest, place.S3{}) {
		return fmt.Errorf("first restart the member with --backup %s", shell.Word(dest))
	}

	if !place.IsBucket(dest) {
		if err := makeFolder(place.FullPlace(dest, place.S3{}), dir); err != nil {
			return err
		}
	}
	if err := admin.Of(dir).ShareBackup(c.Context); err != nil {
		return err
	}

	e := &backupEnabler{place: place.FullPlace(dest, storeOf(running.Flags))}
	e.old.DataDir = dir
	if _, err := e.awaitBase(c.Context); err != nil {
		return fmt.Errorf("the members have the settings, but there is no backup: %w", err)
	}
	return program.DialogOf(c).PrintResult(backupList{dest, []backupCluster{}},
		"all members now use the backup in %s, and no other; limpet backup verify tests it\n", dest)
}

// storeOf returns the settings in a member's flags that place.FullPlace reads.
func storeOf(flags map[string]string) place.S3 {
	return place.S3{
		Endpoint: cmp.Or(flags["s3-endpoint"], place.DefaultS3().Endpoint), Insecure: flags["s3-insecure"] == "true",
		Region: flags["s3-region"], Lookup: flags["s3-bucket-lookup-type"],
	}
}

// makeFolder creates a missing backup directory for the owner of dataDir, unless its disk seems to be missing.
func makeFolder(folder, dataDir string) error {
	if _, err := os.Stat(folder); !errors.Is(err, fs.ErrNotExist) {
		return nil // the member finds other faults
	}
	if point := fileutil.MissingMount("/", folder, fileutil.EmptyParent); point != "" {
		return fmt.Errorf("%s does not exist, and no disk is mounted at %s: mount it, or create the directory",
			folder, point)
	}

	owner, err := safefile.OwnerOf(dataDir)
	if err != nil {
		return err
	}
	if err := safefile.MakeDirs(filepath.Dir(folder), 0o755); err != nil {
		return err
	}
	if err := place.CreateFolder(folder); err != nil {
		return err
	}
	if owner != nil {
		_ = os.Chown(folder, owner.UID, owner.GID) // FAT and NFS may refuse that, and the member may still write
	}
	return nil
}
