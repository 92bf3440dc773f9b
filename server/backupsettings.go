package server

import (
	"maps"
	"os"
	"strings"

	"limpet/archive"
	"limpet/backup"
	"limpet/server/datadir"
)

// Given has the settings of a member as an operator has written them. The backup carries them.
type Given struct {
	Flags map[string]string // by their names; without secrets, and with absolute paths
	Files []string          // the keys and certificates that Flags name
}

// BoardID returns an ID of this machine that stays the same with a new card; it is empty if there is none.
func BoardID() string { return boardID("/sys") }

// settingsForBackup returns the function with which the shipper of b reads the settings of this member. b may have
// come from the cluster.
func (s *Server) settingsForBackup(b Backup) func() archive.Settings {
	flags := map[string]string{}
	maps.Copy(flags, s.cfg.Given.Flags)
	if flags["backup"] == "" {
		flags["backup"] = backup.FullPlace(b.Place, s.cfg.Snapshots.S3)
	}
	if b.PublicKey != "" {
		flags["backup-public-key"] = b.PublicKey
	}
	if len(b.Include) > 0 {
		flags["backup-include"] = strings.Join(b.Include, ",")
	}
	fixed := archive.Settings{
		Name: s.cfg.memberName(), Board: BoardID(), Flags: flags,
		HasToken: s.cfg.keyring != nil, S3SecretKey: s.cfg.Snapshots.S3.SecretKey,
	}
	if !fixed.HasToken {
		if secret, err := datadir.ReadAutoTLSSecret(s.cfg.DataDir); err == nil {
			fixed.AutoTLSSecret = secret.Reveal()
		}
	}
	// A file that cannot be read keeps its last content: it may be missing for a moment while it is renewed.
	files := map[string][]byte{}
	return func() archive.Settings {
		now := fixed
		if now.HasToken {
			now.Token = s.cfg.keyring.InUse().Reveal()
		}
		if b.PublicKey == "" {
			return now
		}
		for _, path := range s.cfg.Given.Files {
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
