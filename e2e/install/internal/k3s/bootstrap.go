//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

const encryptionConfig = "cred/encryption-config.json"

// sharedFiles has the files that all servers share, by their names in the bootstrap data.
var sharedFiles = map[string]string{
	"ServerCA": "tls/server-ca.crt", "ServerCAKey": "tls/server-ca.key",
	"ClientCA": "tls/client-ca.crt", "ClientCAKey": "tls/client-ca.key",
	"RequestHeaderCA": "tls/request-header-ca.crt", "RequestHeaderCAKey": "tls/request-header-ca.key",
	"ETCDServerCA": "tls/etcd/server-ca.crt", "ETCDServerCAKey": "tls/etcd/server-ca.key",
	"ServiceKey": "tls/service.key", "PasswdFile": "cred/passwd", "EncryptionConfig": encryptionConfig,
}

var errWrongToken = errors.New("bootstrap data already found and encrypted with different token")

// BootstrapData has the contents of the sharedFiles.
type BootstrapData map[string]storedFile

type storedFile struct {
	Timestamp time.Time
	Content   []byte
}

// passwordOf accepts a password, or a token of the form K10HASH::USER:PASSWORD.
func passwordOf(token string) string {
	if parts := strings.SplitN(token, ":", 4); strings.HasPrefix(token, "K10") && len(parts) == 4 {
		return parts[3]
	}
	return token
}

func bootstrapKey(password string) string {
	return fmt.Sprintf("/bootstrap/%.6x", sha256.Sum256([]byte(password)))
}

func newCipher(password, salt string) cipher.AEAD {
	key := must(pbkdf2.Key(sha1.New, password, []byte(salt), 4096, 32))
	return must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(key))))
}

// bootstrap follows pkg/cluster/storage.go of k3s. Without a token, it generates its own files before it notices the
// data of another server. These files then make each later start fail, also with the right token.
func (s *server) bootstrap(ctx context.Context) error {
	stored, err := s.store.list(ctx, "/bootstrap/")
	if err != nil {
		return err
	}
	if s.password == "" {
		s.generateFiles()
	}
	if len(stored) == 0 {
		s.generateFiles()
		salt := rand.Text()[:16]
		sealed := newCipher(s.password, salt).Seal(nil, nil, must(json.Marshal(s.readSharedFiles())), nil)
		return s.store.put(ctx, bootstrapKey(s.password), salt+":"+base64.StdEncoding.EncodeToString(sealed))
	}
	value, found := stored[bootstrapKey(s.password)]
	if !found {
		return errWrongToken
	}
	salt, text, _ := strings.Cut(value, ":")
	plain := must(newCipher(s.password, salt).Open(nil, nil, must(base64.StdEncoding.DecodeString(text)), nil))
	var data BootstrapData
	check(json.Unmarshal(plain, &data))
	return s.reconcile(data)
}

func (s *server) readSharedFiles() BootstrapData {
	data := BootstrapData{}
	for name, file := range sharedFiles {
		if info, err := os.Stat(s.serverFile(file)); err == nil {
			data[name] = storedFile{info.ModTime(), must(os.ReadFile(s.serverFile(file)))}
		}
	}
	return data
}

// reconcile writes the data to the disk, as ReconcileBootstrapData of k3s does. It lacks the tolerance of 3 s for the
// times of files, because the tests are faster than that.
func (s *server) reconcile(data BootstrapData) error {
	lacksDirectory := slices.ContainsFunc([]string{"cred", "tls", "tls/etcd"}, func(name string) bool {
		entries, _ := os.ReadDir(s.serverFile(name))
		return len(entries) == 0
	})
	local := s.readSharedFiles()
	for name, stored := range data {
		differs := !bytes.Equal(local[name].Content, stored.Content)
		if !lacksDirectory && differs && local[name].Timestamp.After(stored.Timestamp) {
			return fmt.Errorf("%s newer than datastore", s.serverFile(sharedFiles[name]))
		}
	}
	for name, stored := range data {
		path := s.serverFile(sharedFiles[name])
		writeFile(path, stored.Content)
		check(os.Chtimes(path, stored.Timestamp, stored.Timestamp))
	}
	s.generateFiles()
	return nil
}

// generateFiles creates the missing files in tls and cred. It sets the password if the server has none.
func (s *server) generateFiles() {
	earlier, _, _ := strings.Cut(readText(s.serverFile("cred/passwd")), ",")
	s.password = cmp.Or(s.password, earlier, rand.Text())
	if s.password != earlier {
		const users = "%s,node,node,k3s:agent\n%[1]s,server,server,k3s:server\n"
		writeFile(s.serverFile("cred/passwd"), fmt.Appendf(nil, users, s.password))
	}
	if s.get("secrets-encryption") == "true" && !exists(s.serverFile(encryptionConfig)) {
		writeFile(s.serverFile(encryptionConfig), fmt.Appendf(nil, `{"secret":%q}`, rand.Text()))
	}
	generateCertificates(s.serverFile("tls")+"/", s.flags["tls-san"])
	writeFile(s.serverFile("cred/admin.kubeconfig"), kubeconfig(s.serverFile("tls")+"/"))
}

func (s *server) writeToken() {
	hash := sha256.Sum256(must(os.ReadFile(s.serverFile("tls/server-ca.crt"))))
	writeFile(s.serverFile("token"), fmt.Appendf(nil, "K10%x::server:%s\n", hash, s.password))
	for _, link := range []string{"node-token", "agent-token"} {
		if !exists(s.serverFile(link)) {
			check(os.Symlink(s.serverFile("token"), s.serverFile(link)))
		}
	}
}
