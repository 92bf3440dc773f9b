package k3s

import (
	"path/filepath"
	"slices"
)

// EnvFiles are the files from which k3s's unit takes variables. Most boards have only one of them.
var EnvFiles = []string{"/etc/default/k3s", "/etc/sysconfig/k3s", "/etc/systemd/system/k3s.service.env"}

// TokenFile returns the file with the token that decrypts k3s's data.
func (d Datastore) TokenFile() string { return filepath.Join(d.dataDir, "server", "token") }

// BackupPaths returns what k3s needs on a new card besides its data. The paths may not exist yet. The folder cred is
// left out on purpose: without it, k3s takes its keys from the restored data, and so starts at any restored moment.
func (d Datastore) BackupPaths() []string {
	return append([]string{d.TokenFile(), filepath.Join(d.dataDir, "server", "tls"), "/etc/rancher"}, EnvFiles...)
}

// OtherPaths returns the paths that are not among BackupPaths.
func (d Datastore) OtherPaths(paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		return slices.Contains(d.BackupPaths(), filepath.Clean(path))
	})
}
