package serverflags

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/server"
)

// snapshotSettings returns the flags for the snapshots that members take by schedule.
func snapshotSettings() []Setting {
	type C = server.Config
	return append([]Setting{
		textSetting("snapshot-schedule", categorySnapshots, "when to take a snapshot, as in cron: minute, hour, day of the month, month, day of the week; off for never. None is taken if nothing has changed", func(c *C) *string { return &c.Snapshots.Schedule }),
		numberSetting("snapshot-retention", categorySnapshots, "how many snapshots of this member to keep, in the folder and in the bucket", func(c *C) *int { return &c.Snapshots.Retention }),
		pathSetting("snapshot-dir", categorySnapshots, "folder for snapshots; on another disk, they survive the loss of this one; s3://bucket/folder stands for --s3-bucket and --s3-folder (default: snapshots in the data directory)", func(c *C) *string { return &c.Snapshots.Dir }),
		textSetting("snapshot-name", categorySnapshots, "beginning of their names; the member's name, the cluster's ID and the time follow", func(c *C) *string { return &c.Snapshots.Name }),
		boolSetting("snapshot-compress", categorySnapshots, "compress them, if that saves space", func(c *C) *bool { return &c.Snapshots.Compress }),
		textSetting("snapshot-format", categorySnapshots, "format of the snapshot that etcdctl snapshot save gets: limpet, or etcd for etcdutl; limpet's own snapshots do not change", func(c *C) *string { return &c.Snapshots.Format }),
	}, s3Settings()...)
}

// s3Settings returns the flags for a bucket. They have the names that k3s uses.
func s3Settings() []Setting {
	type C = server.Config
	get := func(c *C) *backup.S3 { return &c.Snapshots.S3 }
	field := func(name, usage string, of func(*backup.S3) *string) Setting {
		return textSetting(name, categorySnapshots, usage, func(c *C) *string { return of(get(c)) })
	}
	return []Setting{
		field("s3-bucket", "bucket of an S3-compatible store, to which the leader uploads its snapshots; it must exist", func(o *backup.S3) *string { return &o.Bucket }),
		field("s3-endpoint", "address of the store, as host:port or URL", func(o *backup.S3) *string { return &o.Endpoint }),
		field("s3-folder", "folder in the bucket", func(o *backup.S3) *string { return &o.Folder }),
		field("s3-region", "region of the bucket (default: the one that the store reports)", func(o *backup.S3) *string { return &o.Region }),
		field("s3-bucket-lookup-type", "where a request has the bucket's name: dns for bucket.host, path for host/bucket (default: auto, by the store)", func(o *backup.S3) *string { return &o.Lookup }),
		field("s3-access-key", "ID of the access key (default: the keys in the variables and files of AWS's and MinIO's tools)", func(o *backup.S3) *string { return &o.AccessKey }),
		field("s3-secret-key", "secret of the access key; LIMPET_S3_SECRET_KEY and a file are safer, since other users cannot see them", func(o *backup.S3) *string { return &o.SecretKey }),
		pathSetting("s3-secret-key-file", categorySnapshots, "file with the secret", func(c *C) *string { return &get(c).SecretKeyFile }),
		field("s3-session-token", "session token of temporary keys", func(o *backup.S3) *string { return &o.SessionToken }),
		pathSetting("s3-credentials-file", categorySnapshots, "file with the keys, as ~/.aws/credentials has them; new keys in it need no restart", func(c *C) *string { return &get(c).CredentialsFile }),
		pathSetting("s3-endpoint-ca", categorySnapshots, "authorities of the store's certificate, PEM (default: the system's)", func(c *C) *string { return &get(c).CAFile }),
		boolSetting("s3-skip-ssl-verify", categorySnapshots, "do not check the certificate of the store", func(c *C) *bool { return &get(c).SkipVerify }),
		boolSetting("s3-insecure", categorySnapshots, "use http for the store", func(c *C) *bool { return &get(c).Insecure }),
		durationSetting("s3-timeout", categorySnapshots, "maximum time for one upload or download; HTTPS_PROXY and NO_PROXY are used", func(c *C) *time.Duration { return &get(c).Timeout }),
	}
}

// S3Flags returns the flags for a bucket in other commands than limpet server.
func S3Flags() []cli.Flag {
	var out []cli.Flag
	for _, s := range s3Settings() {
		switch f := s.Flag.(type) {
		case *cli.StringFlag:
			f.Category, f.EnvVars = "", EnvVars(s.Name)[:1]
			if s.Name == "s3-bucket" {
				f.Usage = "bucket of an S3-compatible store, instead of a folder"
			}
		case *cli.BoolFlag:
			f.Category, f.EnvVars = "", EnvVars(s.Name)[:1]
		case *cli.DurationFlag:
			f.Category, f.EnvVars = "", EnvVars(s.Name)[:1]
		}
		out = append(out, s.Flag)
	}
	return out
}

// S3FromFlags returns the settings of a bucket by S3Flags.
func S3FromFlags(c *cli.Context) (backup.S3, error) {
	cfg := server.DefaultConfig()
	for _, s := range s3Settings() {
		if err := s.apply(c, &cfg); err != nil {
			return backup.S3{}, err
		}
	}
	return cfg.Snapshots.S3, cfg.Snapshots.S3.Check()
}

// S3KeyFlags returns S3Flags without the bucket and the folder.
func S3KeyFlags() []cli.Flag {
	return slices.DeleteFunc(S3Flags(), func(f cli.Flag) bool { return f.Names()[0] == "s3-bucket" || f.Names()[0] == "s3-folder" })
}

// S3Over returns the settings of a member, changed by those of S3KeyFlags that are given. The member's keys are not
// used for another endpoint.
func S3Over(c *cli.Context, member backup.S3) (backup.S3, error) {
	cfg := server.DefaultConfig()
	o := &cfg.Snapshots.S3
	named := member
	if c.IsSet("s3-endpoint") {
		named.Endpoint = c.String("s3-endpoint")
		named.Insecure = member.Insecure || c.Bool("s3-insecure")
	}
	if named.SameStore(member) {
		*o = member
	}
	if c.IsSet("s3-secret-key") || c.IsSet("s3-secret-key-file") {
		o.SecretKey, o.SecretKeyFile, o.SessionToken, o.CredentialsFile = "", "", "", ""
	}
	if c.IsSet("s3-credentials-file") {
		o.AccessKey, o.SecretKey, o.SecretKeyFile, o.SessionToken = "", "", "", ""
	}
	if c.IsSet("s3-skip-ssl-verify") || c.IsSet("s3-endpoint-ca") {
		o.SkipVerify, o.CAFile = false, ""
	}
	for _, s := range s3Settings() {
		if !c.IsSet(s.Name) {
			continue
		}
		if err := s.apply(c, &cfg); err != nil {
			return backup.S3{}, err
		}
	}
	return cfg.Snapshots.S3, nil
}

// resolvePlaces moves a bucket that is spelled as a place into the settings of S3, and gives those the endpoint
// of a place if they have none.
func resolvePlaces(cfg *server.Config) error {
	s := &cfg.Snapshots
	flag, place := "--snapshot-dir", s.Dir
	switch {
	case backup.IsBucket(s.Dir) && s.S3.Given():
		return errors.New("--snapshot-dir and --s3-bucket both name a bucket; give one")
	case backup.IsBucket(s.Dir):
		s.Dir = ""
	case backup.IsBucket(s.S3.Bucket):
		flag, place, s.S3.Bucket = "--s3-bucket", s.S3.Bucket, ""
	}
	s.S3 = s.S3.WithStoreOf(place).WithStoreOf(cfg.Backup.Place)
	if !backup.IsBucket(place) {
		return nil
	}
	if err := backup.CheckPlace(place, s.S3); err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	bucket := s.S3.At(place)
	switch {
	case s.S3.Folder != "":
		return fmt.Errorf("%s names the folder in the bucket, too: omit --s3-folder", flag)
	case !bucket.SameStore(s.S3):
		return fmt.Errorf("%s and --s3-endpoint name different stores; give one", flag)
	}
	s.S3 = bucket
	return nil
}

// errSecretInFile refuses a secret in the configuration file, which all users can read.
var errSecretInFile = errors.New("all users of this machine can read a configuration file: write the secret into another file that only limpet can read, and name that with --s3-secret-key-file")
