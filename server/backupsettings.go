package server

import (
	"maps"
	"os"
	"strconv"
	"strings"

	"limpet/archive"
	"limpet/cluster"
	"limpet/server/datadir"
)

// Given has the settings of a member as an operator has written them. The backup carries them.
type Given struct {
	Flags map[string]string // by their names; without secrets, and with absolute paths
	Files []string          // the keys and certificates that Flags name
}

// BoardID returns an ID of this machine that stays the same with a new card; it is empty if there is none.
func BoardID() string { return boardID("/sys") }

// ClusterBackupFlags returns the flags, by their names, for the backup that a cluster remembers.
func ClusterBackupFlags(r *cluster.Report) map[string]string {
	if r.Backup == nil {
		return nil
	}
	return backupOfRecord(r.Backup).flags()
}

// flags returns the flags that differ from their defaults.
func (b Backup) flags() map[string]string {
	all := func(b Backup) map[string]string {
		return map[string]string{
			"backup": b.Place, "backup-public-key": b.PublicKey, "backup-include": strings.Join(b.Include, ","),
			"backup-interval": b.Interval.String(), "backup-generation": b.Generation.String(),
			"backup-retention": strconv.Itoa(b.Retention),
		}
	}
	flags, defaults := all(b), all(DefaultConfig().Backup)
	maps.DeleteFunc(flags, func(name, value string) bool { return value == defaults[name] })
	return flags
}

// settings returns the function with which the shipper of o reads the settings of this member. o may have
// come from the cluster.
func (b *continuousBackup) settings(o Backup) func() archive.Settings {
	flags := map[string]string{}
	maps.Copy(flags, b.cfg.Given.Flags)
	if b.cfg.Backup.Place == "" {
		maps.Copy(flags, o.flags())
	}
	fixed := archive.Settings{
		Name: b.cfg.memberName(), Board: BoardID(), Flags: flags,
		HasToken: b.cfg.keyring != nil, S3SecretKey: b.cfg.Snapshots.S3.SecretKey,
	}
	if !fixed.HasToken {
		if secret, err := datadir.ReadAutoTLSSecret(b.cfg.DataDir); err == nil {
			fixed.AutoTLSSecret = secret.Reveal()
		}
	}
	// A file that cannot be read keeps its last content: it may be missing for a moment while it is renewed.
	files := map[string][]byte{}
	return func() archive.Settings {
		now := fixed
		if now.HasToken {
			now.Token = b.cfg.keyring.InUse().Reveal()
		}
		if o.PublicKey == "" {
			return now
		}
		for _, path := range b.cfg.Given.Files {
			if data, ok := readRegularFile(path); ok {
				files[path] = data
			}
		}
		now.Files = files
		return now
	}
}

// readRegularFile does not open a pipe, which would block.
func readRegularFile(path string) (data []byte, ok bool) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return nil, false
	}
	data, err = os.ReadFile(path)
	return data, err == nil
}
