// Package sharedbackup answers: which backup settings does a member use after limpet backup enable has run on any
// member of its cluster?
//
// Members copy these settings from each other, and the newest ones win. They are not in the raft log, since they can
// have the secret of a bucket. Invariants:
//
//  1. Until limpet backup enable has run, each member uses its own flags.
//  2. Afterwards, a member's flag counts only when it is changed. It then changes that setting for all members.
//  3. The file is beside the data directory. So it outlasts a restore, and a copy of the data does not have it.
//  4. The shared list of included files only informs. Root reads no path because that list has it.
package sharedbackup

import (
	"cmp"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"limpet/backup"
	"limpet/internal/damage"
	"limpet/internal/member/settings"
	"limpet/internal/site"
	"limpet/safefile"
	"limpet/textfile"
	"limpet/txn"
)

// Bucket has what a member needs to use a bucket. It is zero for keys that another program renews.
type Bucket struct {
	AccessKey  string `json:"access_key"`
	SecretKey  string `json:"secret_key"`
	CA         string `json:"ca,omitempty"` // PEM
	SkipVerify bool   `json:"skip_verify,omitempty"`
}

// Settings describes a backup. Without a place, there is none.
type Settings struct {
	txn.Backup
	Bucket Bucket `json:"bucket,omitzero"`
}

// Shared is what members tell each other.
type Shared struct {
	Settings
	Cluster site.ID `json:"cluster"`
	Number  int64   `json:"number"` // higher for newer settings; 0: nothing is shared
}

// State is what a member stores.
type State struct {
	Shared
	Own Settings `json:"own"` // its flags when it last looked for changes in them
}

// OwnSettings returns what the flags of a member say.
func OwnSettings(c *settings.Config) Settings {
	own := Settings{Backup: *settings.RecordOfBackup(c.Backup, c.Snapshots.S3)}
	if !backup.IsBucket(own.Place) {
		return own
	}
	if keys := c.Snapshots.S3.At(own.Place); keys.AccessKey != "" && keys.SessionToken == "" {
		keys, _ = keys.WithFoundKeys() // opening the bucket returns both errors
		ca, _ := textfile.Read(keys.CAFile)
		own.Bucket = Bucket{keys.AccessKey, keys.SecretKey, string(ca), keys.SkipVerify}
	}
	return own
}

func file(c *settings.Config, name string) string {
	return filepath.Join(filepath.Dir(settings.NoteFile(c)), site.BackupFolder, name)
}

// Load returns the zero State if the file is missing or damaged, or if --backup was removed. The member then copies
// the settings from the others, if it has any.
func Load(c *settings.Config) (s State) {
	err := damage.ReadSealed(file(c, "settings-1.json"), &s)
	if err != nil || s.Own.Place != "" && c.Backup.Place == "" {
		return State{}
	}
	return s
}

// Save stores s, readable only for the member's user. If nothing is shared, it removes the files.
func (s State) Save(c *settings.Config) error {
	if s.Number == 0 {
		return os.RemoveAll(file(c, ""))
	}
	if err := os.MkdirAll(file(c, ""), 0o700); err != nil {
		return err
	}
	if s.Bucket.CA != "" {
		if err := safefile.Write(file(c, "s3-ca.crt"), []byte(s.Bucket.CA)); err != nil {
			return err
		}
	}
	return cmp.Or(damage.WriteSealed(file(c, "settings-1.json"), s), safefile.SyncDir(file(c, "..")))
}

// With returns s with settings that replace all earlier ones. The clock orders changes on members that have not
// heard of each other's.
func (s State) With(next Settings) State {
	s.Settings, s.Number = next, max(s.Number+1, time.Now().UnixMilli())
	return s
}

// Follow returns s with the settings of another member of the cluster, if these are newer.
func (s State) Follow(other Shared, cluster site.ID) State {
	isNewer := other.Number > s.Number || s.Cluster != cluster
	endsUnknownBackup := other.Place == "" && s.Number == 0
	if other.Number != 0 && other.Cluster == cluster && isNewer && !endsUnknownBackup {
		s.Shared = other
	}
	return s
}

// Edit returns s with the flags that have changed since s.Own. It never removes a key.
func (s State) Edit(own Settings) State {
	old, next := s.Own, s.Settings
	s.Own = own
	switch {
	case s.Number == 0 || reflect.DeepEqual(old, own):
		return s
	case s.Place == "": // the backup was ended
		return s.With(own)
	case own.Place != old.Place, own.Place == s.Place && own.Bucket != old.Bucket:
		next.Place, next.Bucket = own.Place, own.Bucket
	}
	next.PublicKey = edited(next.PublicKey, old.PublicKey, own.PublicKey)
	next.IntervalMs = edited(next.IntervalMs, old.IntervalMs, own.IntervalMs)
	next.GenerationMs = edited(next.GenerationMs, old.GenerationMs, own.GenerationMs)
	next.Retention = edited(next.Retention, old.Retention, own.Retention)
	if !slices.Equal(old.Include, own.Include) {
		next.Include = own.Include
	}
	return s.With(next)
}

func edited[T comparable](shared, old, own T) T {
	if own == old {
		return shared
	}
	return cmp.Or(own, shared)
}

// Resolve returns the settings with which the member uploads. s must be a result of Edit.
func (s State) Resolve(c *settings.Config) (settings.Backup, backup.S3) {
	b, keys := c.Backup, c.Snapshots.S3
	if s.Number != 0 && s.Place == "" {
		b.Place = ""
	} else if s.Number != 0 {
		b = settings.BackupOfRecord(&s.Backup)
		b.PublicKey = cmp.Or(b.PublicKey, c.Backup.PublicKey)
	}
	if s.Bucket.AccessKey != "" && s.Bucket != s.Own.Bucket {
		keys = backup.DefaultS3().WithStoreOf(s.Place)
		keys.AccessKey, keys.SecretKey, keys.SkipVerify = s.Bucket.AccessKey, s.Bucket.SecretKey, s.Bucket.SkipVerify
		if s.Bucket.CA != "" {
			keys.CAFile = file(c, "s3-ca.crt")
		}
	}
	return b, keys
}

// Apply gives the settings from a configuration file the backup that the member uses, for commands. The included
// files stay its own.
func Apply(c *settings.Config, configFile string) {
	member := *c
	if s := (settings.Service{Name: filepath.Base(filepath.Dir(configFile))}); s.ConfigFile() == configFile {
		member.Service = s
	}
	if s := Load(&member); s.Number != 0 {
		b, keys := s.Edit(OwnSettings(c)).Resolve(&member)
		b.Include = c.Backup.Include
		c.Backup = b
		if !c.Snapshots.S3.Given() {
			c.Snapshots.S3 = keys
		}
	}
}
