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
	keys := c.Snapshots.S3
	if backup.IsBucket(own.Place) {
		keys = keys.At(own.Place)
	} else if own.Place != "" || keys.Given() { // the keys are for snapshots
		return own
	}
	if keys.AccessKey != "" && keys.SessionToken == "" {
		keys, _ = keys.WithFoundKeys() // opening the bucket returns both errors
		ca, _ := textfile.Read(keys.CAFile)
		own.Bucket = Bucket{keys.AccessKey, keys.SecretKey, string(ca), keys.SkipVerify}
	}
	return own
}

func file(c *settings.Config, name string) string {
	return filepath.Join(filepath.Dir(settings.NoteFile(c)), site.BackupFolder, name)
}

// Load returns no backup if the file is missing or damaged, or if --backup was removed. The member then copies the
// settings from the others, if it has any.
func Load(c *settings.Config) (s State) {
	err := damage.ReadSealed(file(c, "settings-1.json"), &s)
	isRemoved := s.Own.Place != "" && c.Backup.Place == ""
	switch {
	case err != nil, isRemoved && s.PublicKey == s.Own.PublicKey:
		return State{}
	case isRemoved:
		s.Shared, s.Own = Shared{Settings: s.Ended(), Number: 1}, OwnSettings(c)
	}
	return s
}

// Ended returns the settings after the end of the backup. They keep the key, so that a retired one in a member's flags
// does not come back.
func (s Settings) Ended() Settings { return Settings{Backup: txn.Backup{PublicKey: s.PublicKey}} }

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

// Forget returns s so that Edit takes these flags as changed, even if the member has had their values before.
func (s State) Forget(flags []string) State {
	for _, flag := range flags {
		switch flag {
		case "backup":
			s.Own.Place = ""
		case "backup-public-key":
			s.Own.PublicKey = ""
		case "backup-interval":
			s.Own.IntervalMs = 0
		case "backup-generation":
			s.Own.GenerationMs = 0
		case "backup-retention":
			s.Own.Retention = 0
		}
	}
	return s
}

// Edit returns s with the flags that have changed since s.Own. It never removes the key of a place.
func (s State) Edit(own Settings) State {
	old, next := s.Own, s.Settings
	s.Own = own
	hasNewPlace := own.Place != old.Place && own.Place != s.Place
	hasNewKeys := own.Bucket != old.Bucket && own.Bucket != Bucket{}
	switch {
	case s.Number == 0 || reflect.DeepEqual(old, own):
		return s
	case s.Place == "" && hasNewPlace:
		next = own
	case hasNewPlace && isSameStore(own.Place, s.Place) && !hasNewKeys:
		next.Place = own.Place
	case hasNewPlace, own.Place == s.Place && own.Bucket != old.Bucket:
		next.Place, next.Bucket = own.Place, own.Bucket
	case hasNewKeys && isSameStore(cmp.Or(own.Place, s.Place), s.Place):
		next.Bucket = own.Bucket
	}
	next.PublicKey = edited(s.PublicKey, old.PublicKey, own.PublicKey)
	if hasNewPlace && own.PublicKey != old.PublicKey {
		next.PublicKey = own.PublicKey
	}
	next.IntervalMs = edited(next.IntervalMs, old.IntervalMs, own.IntervalMs)
	next.GenerationMs = edited(next.GenerationMs, old.GenerationMs, own.GenerationMs)
	next.Retention = edited(next.Retention, old.Retention, own.Retention)
	if !slices.Equal(old.Include, own.Include) {
		next.Include = own.Include
	}
	return s.With(next)
}

func isSameStore(a, b string) bool {
	return backup.IsBucket(a) && backup.IsBucket(b) && backup.S3{}.At(a).SameStore(backup.S3{}.At(b))
}

// Key returns the public key of a member whose flag has the value own.
func (s Settings) Key(own string) string {
	if s.Place == "" && own == "" {
		return ""
	}
	return cmp.Or(s.PublicKey, own)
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
	}
	b.PublicKey = s.Key(c.Backup.PublicKey)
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
