package k3s

import (
	"bytes"
	"errors"
	"os"
	"regexp"

	"limpet/archive"
	"limpet/internal/member/kubeservers"
	"limpet/sqlstore"
)

// These match the name of the first key of --secrets-encryption. Later keys have a time in their names, and k3s always
// stores them in the data.
var (
	firstKeyInObject = regexp.MustCompile(`^k8s:enc:\w+:v1:(aescbc|secretbox)key:`)
	firstKeyInFile   = regexp.MustCompile(`(aescbc|secretbox)key[^-\w]`)
)

// Restored says what k3s needs to read a database.
type Restored struct {
	Bootstrap
	withFirstKey map[string]bool // by the keys of objects
}

// ReadRestored reads a database file. The result is empty if k3s has not used that database.
func ReadRestored(database string) (Restored, error) {
	r := Restored{Bootstrap{}, map[string]bool{}}
	return r, sqlstore.ReadFile(database, func(row *sqlstore.Row) error {
		delete(r.withFirstKey, row.Key)
		if row.Tombstone() {
			delete(r.Bootstrap, row.Key)
		} else if kubeservers.BootstrapKey.MatchString(row.Key) {
			r.Bootstrap[row.Key] = bytes.Clone(row.Value)
		} else if firstKeyInObject.Match(row.Value) {
			r.withFirstKey[row.Key] = true
		}
		return nil
	})
}

// NeedsKeyFile reports whether Secrets are encrypted with a key that the data lacks. r must accept the token.
func (r Restored) NeedsKeyFile(token []byte) bool {
	return len(r.Bootstrap) > 0 && len(r.withFirstKey) > 0 && !r.HasSecretsKey(token)
}

// IsKeyFile reports whether a file has a key with the name of k3s's first one.
func IsKeyFile(content []byte) bool {
	return bytes.Contains(content, []byte("EncryptionConfiguration")) && firstKeyInFile.Match(content)
}

// Keys has what a restore has found in the backup for this machine. A field is nil if the machine has the right value
// already, or if the backup lacks it.
type Keys struct{ Token, Secrets []byte }

// FindKeys searches for what the data needs: files reach the backup later than the data, and each server learns of a
// rotation at another time. find returns the content of a file of the backup, or nil.
func (d Datastore) FindKeys(r Restored, find func(matches func([]byte) bool) []byte) (found Keys) {
	token := d.Token()
	if !r.Accepts(token) {
		token = find(r.Accepts)
		found.Token = token
	}
	own, _ := os.ReadFile(d.SecretsKeyFile())
	if r.Accepts(token) && r.NeedsKeyFile(token) && !IsKeyFile(own) {
		found.Secrets = find(IsKeyFile)
	}
	return found
}

// WriteKeys leaves the token for limpet k3s setup. It keeps a replaced key for Secrets under another name.
func (d Datastore) WriteKeys(found Keys) error {
	if found.Token != nil {
		if err := WriteInstallToken(string(found.Token)); err != nil {
			return err
		}
	}
	if found.Secrets == nil {
		return nil
	}
	for _, file := range []string{d.ServerFile(rotatedFiles["EncryptionHash"]), d.SecretsKeyFile()} {
		if err := os.Rename(file, file+".before-restore"); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return archive.Bundle{d.SecretsKeyFile(): {Mode: 0o600, Data: found.Secrets}}.WriteFiles()
}

// RestoreWarning says why k3s would not work on restored data, and what to do; "" if it finds no reason.
func (d Datastore) RestoreWarning(r Restored, found Keys) string {
	const (
		setUp = "After the restore, run this on each server: sudo limpet k3s setup"
		guide = "; see limpet help backup"
	)
	token := d.Token()
	if found.Token != nil {
		token = found.Token
	}
	key, _ := os.ReadFile(d.SecretsKeyFile())
	hasFlag := d.service.file == "" || isOn(d.Value("secrets-encryption")) // without a service, a Node has the flags
	needsKey := r.NeedsKeyFile(token) && d.apiServerArg("encryption-provider-config") == ""
	switch {
	case !r.Accepts(token) && len(token) == 0:
		return "k3s cannot read this data without its old token. Before k3s starts, put that token into " +
			d.TokenFile() + guide
	case !r.Accepts(token), found.Token != nil && d.HasServer():
		return "k3s will not start: this data needs another token, as after k3s token rotate. " + setUp
	case needsKey && !IsKeyFile(key) && found.Secrets == nil:
		return "k3s cannot read the Secrets in this data without their key. Before k3s starts, copy " +
			d.SecretsKeyFile() + " from a server or an old disk" + guide
	case needsKey && !hasFlag:
		return "k3s cannot read the Secrets in this data until " + d.configFile + " has secrets-encryption: true"
	case d.HasNewerKeys(r.Bootstrap, token):
		return "k3s will not start: its keys are newer than this data, as after k3s secrets-encrypt rotate-keys or " +
			"k3s certificate rotate-ca. Once " + d.ServerFile("tls") + " is moved away, k3s takes the old keys from " +
			"the data. " + setUp
	case found.Secrets != nil && d.HasServer():
		return "the Secrets need an earlier key. After the restore, copy " + d.SecretsKeyFile() +
			" from here to each other server"
	}
	return ""
}
