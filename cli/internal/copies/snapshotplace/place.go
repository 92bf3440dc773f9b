package snapshotplace

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/internal/backupplace"
	"limpet/cli/serverflags"
	"limpet/server"
)

// openSnapshotPlace opens a folder or s3://bucket/folder.
func openSnapshotPlace(c *cli.Context, place string) (backup.Place, error) {
	if !backup.IsBucket(place) {
		return backup.Dir{Path: place}, backup.CheckPlace(place, backup.S3{})
	}
	cfg, err := backupplace.InstalledConfig()
	if err != nil {
		return nil, err
	}
	keys, err := backupplace.BucketSettings(c, cfg.Snapshots.S3, place)
	if err != nil {
		return nil, err
	}
	if err := backup.CheckPlace(place, keys); err != nil {
		return nil, err
	}
	return backup.OpenBucket(keys.At(place))
}

// openBucketOfFlags opens the bucket of --s3-bucket and --s3-folder.
func openBucketOfFlags(c *cli.Context) (backup.Place, error) {
	bucket := c.String("s3-bucket")
	if backup.IsURL(bucket) {
		if c.String("s3-folder") != "" {
			return nil, errors.New("--s3-folder needs only the name of a bucket in --s3-bucket; " +
				"or give --place s3://bucket/prefix")
		}
		return openSnapshotPlace(c, bucket)
	}
	cfg, err := backupplace.InstalledConfig()
	if err != nil {
		return nil, err
	}
	member := cfg.Snapshots.S3
	if c.IsSet("s3-access-key") || os.Getenv("AWS_ACCESS_KEY_ID") != "" {
		// The command has its own keys, so it only needs to know where the store is.
		member.AccessKey, member.SecretKey, member.SecretKeyFile = "", "", ""
		member.SessionToken, member.CredentialsFile = "", ""
		if member.SameStore(backup.DefaultS3()) {
			member = backup.DefaultS3() // the bucket may be in another region
		}
	}
	keys, err := backupplace.BucketSettings(c, member, "s3://"+bucket)
	if err != nil {
		return nil, err
	}
	keys = keys.At("s3://" + bucket)
	keys.Bucket, keys.Folder = bucket, c.String("s3-folder")
	return backup.OpenBucket(keys)
}

// Default returns the folder or bucket of snapshots by flags, variables or the installed member, or nil
// if none names one. The command line wins over the environment, which may have been made for the service.
func Default(c *cli.Context) (backup.Place, error) {
	// For save and restore, --data-dir does not only name the folder of snapshots.
	isByDataDir := cmdline.IsOnCommandLine(c, "data-dir") && c.Command.Name != saveName && c.Command.Name != restoreName
	isTyped := isByDataDir || cmdline.IsOnCommandLine(c, "place") || cmdline.IsOnCommandLine(c, "s3-bucket")
	counts := func(flag string) bool { return c.String(flag) != "" && cmdline.IsOnCommandLine(c, flag) == isTyped }
	bucket, dir := counts("s3-bucket"), counts("place")

	switch {
	case bucket && dir:
		return nil, errors.New("--place and --s3-bucket cannot be combined; give one")
	case bucket:
		return openBucketOfFlags(c)
	case dir && backup.IsBucket(c.String("dir")) && cmdline.IsOnCommandLine(c, "s3-folder"):
		return nil, errors.New("--place already includes the prefix in the bucket: omit --s3-folder")
	case dir: // even if the environment has keys for a bucket
		place, err := openSnapshotPlace(c, c.String("dir"))
		if err != nil && !backup.IsBucket(c.String("dir")) {
			err = fmt.Errorf("--place: %w", err)
		}
		return place, err
	case c.String("data-dir") != "":
		return backup.Dir{Path: filepath.Join(c.String("data-dir"), server.SnapshotsName)}, nil
	}
	if _, err := serverflags.S3FromFlags(c); err != nil || c.Command.Name == restoreName {
		return nil, err // restore makes a new data directory, which has no snapshots
	}
	m, err := connect.FindInstalledMember()
	if m == nil || err != nil {
		return nil, err
	}
	return backup.Dir{Path: cmp.Or(m.Config.Snapshots.Dir, filepath.Join(m.Config.DataDir, server.SnapshotsName))}, nil
}

// Locate returns the place and the name of a snapshot that an argument gives by its location or by its
// name. The place is nil if neither the argument nor Default names one.
func Locate(c *cli.Context, argument string) (_ backup.Place, name string, err error) {
	place, name := backup.SplitLocation(argument)
	var p backup.Place
	switch {
	case backup.IsURL(argument) && !backup.IsBucket(argument):
		err = backup.CheckPlace(argument, backup.S3{})
	case place != "" && name == "":
		err = errors.New("this is a directory or a bucket: add /NAME or /" + Latest + " to its path")
	case place != "":
		p, err = openSnapshotPlace(c, place)
	default:
		p, err = Default(c)
	}
	return p, name, err
}

// Flag returns --place.
func Flag() cli.Flag {
	return &cli.StringFlag{Name: "place", Aliases: []string{"dir"},
		Usage:   "`PLACE` of snapshots: a directory or s3://bucket/prefix (default: in --data-dir, or the member's)",
		EnvVars: serverflags.EnvVars("snapshot-dir")[:1]}
}

// The names of the commands that Default treats differently.
const (
	saveName    = "save"
	restoreName = "restore"
)
