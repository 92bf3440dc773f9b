package k3s

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"limpet/internal/member/kubeservers"
)

// TokenFile returns the file in which k3s keeps the token that decrypts its data.
func (d Datastore) TokenFile() string { return d.ServerFile("token") }

// ServicePaths returns the files with the flags and variables of this machine's k3s. Most of them do not exist.
func (d Datastore) ServicePaths() []string {
	const unit = "/etc/systemd/system/k3s.service"
	return slices.Concat([]string{unit, unit + ".d", "/etc/init.d/k3s"}, kubeservers.K3sEnvFiles, d.service.envFiles)
}

// namedFile matches a flag of k3s or of a component, with the path of a file that it reads.
var namedFile = regexp.MustCompile(`(?:[=-]config|(?:config|policy|ca|cert|key|auth)-file|` +
	`^flannel.*-conf|^private-registry)=(/.*)$`)

// NamedFiles returns the files without which k3s would not start with its flags, such as the keys of
// encryption-provider-config. Some may belong to the operating system.
func (d Datastore) NamedFiles() (paths []string) {
	for flag, all := range d.values {
		for _, s := range all {
			found := namedFile.FindStringSubmatch(flag + "=" + s.value)
			if found != nil && !strings.HasPrefix(found[1], d.ServerFile("cred")) {
				paths = append(paths, filepath.Clean(found[1]))
			}
		}
	}
	return paths
}

// BackupPaths returns what k3s needs on a new card besides its data. The paths may not exist yet. The folder cred is
// left out on purpose: without it, k3s takes its keys from the restored data, and so starts at any restored moment.
func (d Datastore) BackupPaths() []string {
	paths := append(d.ServicePaths(), d.TokenFile(), d.ServerFile("tls"), kubeservers.K3sSettingsFolder,
		d.configFile, d.configFile+".d", d.Value("token-file"), d.Value("agent-token-file"))
	paths = append(paths, d.NamedFiles()...)
	return slices.DeleteFunc(paths, func(path string) bool {
		return !filepath.IsAbs(path) || strings.HasPrefix(path, kubeservers.K3sSettingsFolder+"/")
	})
}

// WithBackupPaths returns the paths that a board backs up. include has those of its settings. The others follow from
// the present settings of k3s, if the board is set up for k3s or includes its files.
func (d Datastore) WithBackupPaths(include []string, servesK3s bool) []string {
	if !servesK3s && !slices.Contains(include, kubeservers.K3sSettingsFolder) {
		return include
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(include, d.BackupPaths()))))
}

// OtherPaths returns the paths that do not belong to k3s.
func (d Datastore) OtherPaths(paths []string) []string {
	own := slices.Concat(d.BackupPaths(), kubeservers.K3sFiles)
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		return slices.Contains(own, filepath.Clean(path))
	})
}
