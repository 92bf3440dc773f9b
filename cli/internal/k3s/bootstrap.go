package k3s

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"limpet/internal/member/kubeservers"
	"limpet/sqlstore"
)

// Bootstrap has the keys in which k3s keeps its authorities and encryption keys. The name of a key has a hash of the
// token, and the token encrypts its value (pkg/cluster/encrypt.go of k3s 1.35).
type Bootstrap map[string][]byte

// tokenPrefix matches what a token has before its password: a hash of the authority, and a user.
var tokenPrefix = regexp.MustCompile(`^K10(\w*::)?[^:]*:`)

// rotatedFiles has the files that k3s's rotations change, by their names in a Bootstrap. The key of an authority
// changes only with its certificate.
var rotatedFiles = map[string]string{
	"ServerCA": "tls/server-ca.crt", "ClientCA": "tls/client-ca.crt", "RequestHeaderCA": "tls/request-header-ca.crt",
	"ETCDServerCA": "tls/etcd/server-ca.crt", "ETCDPeerCA": "tls/etcd/peer-ca.crt", "ServiceKey": "tls/service.key",
	"EncryptionConfig": "cred/encryption-config.json", "EncryptionHash": "cred/encryption-state.json",
	"PasswdFile": "cred/passwd",
}

// ReadBootstrap reads a database file. The result is empty if k3s has not used that database.
func ReadBootstrap(database string) (Bootstrap, error) {
	b := Bootstrap{}
	return b, sqlstore.ReadFile(database, func(row *sqlstore.Row) error {
		if row.Tombstone() {
			delete(b, row.Key)
		} else if kubeservers.BootstrapKey.MatchString(row.Key) {
			b[row.Key] = bytes.Clone(row.Value)
		}
		return nil
	})
}

func passwordOf(token []byte) []byte { return tokenPrefix.ReplaceAll(bytes.TrimSpace(token), nil) }

func keyOf(token []byte) string {
	return fmt.Sprintf("/bootstrap/%.6x", sha256.Sum256(passwordOf(token)))
}

// Accepts reports whether k3s can start on this data with the content of a token file.
func (b Bootstrap) Accepts(token []byte) bool {
	_, found := b[keyOf(token)]
	return found || len(b) == 0
}

type bootstrapFile struct {
	Timestamp time.Time
	Content   []byte
}

// files returns nothing if the value has another format. It ignores errors, since each one makes the next step fail.
func (b Bootstrap) files(token []byte) (files map[string]bootstrapFile) {
	salt, text, _ := strings.Cut(string(b[keyOf(token)]), ":")
	key, _ := pbkdf2.Key(sha1.New, string(passwordOf(token)), []byte(salt), 4096, 32)
	block, _ := aes.NewCipher(key)
	if gcm, err := cipher.NewGCMWithRandomNonce(block); err == nil {
		sealed, _ := base64.StdEncoding.DecodeString(text)
		plain, _ := gcm.Open(nil, nil, sealed, nil)
		_ = json.Unmarshal(plain, &files)
	}
	return files
}

// RestoreWarning says why k3s would not start on a database, and what to do; "" if it finds no reason.
func (d Datastore) RestoreWarning(database string) string {
	b, err := ReadBootstrap(database)
	if err != nil {
		return "cannot check whether k3s can start on this data: " + err.Error()
	}
	const guide = "; see limpet help backup"
	folder := filepath.Dir(d.TokenFile())
	token, err := os.ReadFile(d.TokenFile())
	switch {
	case b.Accepts(token):
	case err != nil:
		return "k3s cannot read this data without its old token. Before k3s starts, put that token into " +
			d.TokenFile() + guide
	default:
		return fmt.Sprintf("k3s will not start: this data needs another token, as after k3s token rotate. On each "+
			"server, put the earlier token into %s/token and into k3s's settings, and move %[1]s/cred away",
			folder) + guide
	}
	if d.HasNewerKeys(b, token) {
		return "k3s will not start: its keys are newer than this data, as after k3s secrets-encrypt rotate-keys " +
			"or k3s certificate rotate-ca. On each server, stop k3s and move " + folder + "/cred away. k3s then " +
			"reads the old keys from the datastore" + guide
	}
	return ""
}

// HasNewerKeys reports whether one of k3s's files differs from the data and is newer, so that k3s exits. If the folder
// cred is missing, k3s replaces all these files instead (ReconcileBootstrapData in pkg/cluster/bootstrap.go).
func (d Datastore) HasNewerKeys(b Bootstrap, token []byte) bool {
	cred, _ := os.ReadDir(d.ServerFile("cred"))
	for name, stored := range b.files(token) {
		path := d.ServerFile(rotatedFiles[name]) // for other names, reading the folder fails
		content, readErr := os.ReadFile(path)
		info, err := os.Stat(path)
		isNewer := err == nil && readErr == nil && info.ModTime().After(stored.Timestamp)
		if len(cred) > 0 && isNewer && !bytes.Equal(content, stored.Content) {
			return true
		}
	}
	return false
}

// Token returns the token with which k3s starts (pkg/cli/server and pkg/cluster/storage.go). It may be empty.
func (d Datastore) Token() []byte {
	if d.Value("token") != "" && d.Value("token-file") == "" {
		return []byte(d.Value("token"))
	}
	token, _ := os.ReadFile(cmp.Or(d.Value("token-file"), d.TokenFile()))
	return token
}

// IsLockedOut reports whether k3s cannot start on the data with its token and keys. A server that was once started
// without the token has made keys of its own.
func (d Datastore) IsLockedOut(data Data) bool {
	if !data.Bootstrap.Accepts(d.Token()) {
		return true
	}
	return !d.IsAlive(data) && d.HasNewerKeys(data.Bootstrap, d.Token())
}

// BelongsTo reports whether this server has the token and the certificate authority of the data. Separate clusters
// may share a token.
func (d Datastore) BelongsTo(b Bootstrap) bool {
	own, err := os.ReadFile(d.ServerFile(rotatedFiles["ServerCA"]))
	return err == nil && bytes.Equal(own, b.files(d.Token())["ServerCA"].Content)
}
