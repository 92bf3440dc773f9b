package k3s

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"limpet/textfile"
)

// The kinds of Source.
const (
	SQLite   = "sqlite"
	OwnEtcd  = "etcd"
	External = "endpoint"
)

// Source is a datastore of k3s other than the member. The zero value means that there is none.
type Source struct {
	Kind string `json:"kind"`
	// Path is the file or folder. For an endpoint, it is the file that names it, since the URL may have a password.
	Path string `json:"path"`
}

func (s Source) String() string {
	if s.Kind == External {
		return "the datastore-endpoint of " + s.Path
	}
	return s.Path
}

// Source returns the datastore that k3s chooses with these settings (assignManagedDriver in pkg/cluster/managed.go).
func (d Datastore) Source(m Member) Source {
	state := d.ServerFile("db/state.db")
	info, err := os.Stat(state)
	switch {
	case d.ownEtcd() != "":
		return Source{OwnEtcd, d.ownEtcd()}
	case d.Uses(m):
		return Source{}
	case d.Endpoint != "":
		return Source{External, d.file}
	case err == nil && info.Size() > 0 && d.dataDir != "":
		return Source{SQLite, state}
	}
	return Source{}
}

// LeftBehind is like Source, but ignores an endpoint that is meant for the member.
func (d Datastore) LeftBehind(m Member) Source {
	if d.Uses(m) {
		d.Endpoint = ""
	}
	return d.Source(m)
}

// Uses reports whether an endpoint in the settings is meant for the member.
func (d Datastore) Uses(m Member) bool { return d.ownEtcd() == "" && len(d.endpointsOf(m)) > 0 }

// ServerFile returns the path of a file in the folder of k3s's server.
func (d Datastore) ServerFile(name string) string { return filepath.Join(d.dataDir, "server", name) }

// ReadsFile reports whether k3s would read a file if it existed.
func ReadsFile(file string) bool {
	file, err := filepath.Abs(file)
	return err == nil && (file == configFile() || filepath.Dir(file) == configFile()+".d")
}

// serviceFiles are the patterns of the files with the command line and the environment of the service k3s.
var serviceFiles = []string{
	"/etc/systemd/system/k3s.service", "/usr/lib/systemd/system/k3s.service", "/etc/init.d/k3s",
	"/etc/systemd/system/k3s.service.d/*.conf", "/etc/systemd/system/k3s.service.env", "/etc/default/k3s",
	"/etc/sysconfig/k3s", "/etc/conf.d/k3s", "/etc/rancher/k3s/k3s.env",
}

// HasService reports whether k3s's installer, or a package, has made a service whose name matches a pattern.
func HasService(pattern string) bool {
	return slices.ContainsFunc(serviceFiles[:3], func(file string) bool {
		found, _ := filepath.Glob(strings.Replace(file, "k3s", pattern, 1))
		return len(found) > 0
	})
}

// CheckService returns an error if the service has a flag or variable that decides where k3s has its data. A
// Datastore may then be wrong.
func CheckService() error {
	root, isUsual := strings.CutSuffix(configFile(), defaultConfigFile)
	if !isUsual {
		return nil
	}
	// k3s's installer puts each argument in quotes. A -c without them belongs to sh.
	setting := regexp.MustCompile(`(?m)^[^#\n]*?(--datastore-\w+|--data-dir|--config\b|'-[cd]'|` +
		`K3S_DATASTORE_\w+|K3S_DATA_DIR|K3S_CONFIG_FILE)`)
	for _, pattern := range serviceFiles {
		files, _ := filepath.Glob(root + pattern)
		for _, file := range files {
			data, _ := textfile.Read(file) // only root may read some of them
			if found := setting.FindSubmatch(data); found != nil {
				return fmt.Errorf("%s has %s, so limpet cannot tell where k3s has its data; move that setting into %s",
					file, found[1], configFile())
			}
		}
	}
	return nil
}

// CheckOwnFileCounts returns an error unless an endpoint in OwnFile would be the one that k3s uses.
func (d Datastore) CheckOwnFileCounts() error {
	if d.invalid != nil {
		return fmt.Errorf("k3s cannot read its settings: %w; correct that file", d.invalid)
	}
	if d.file > OwnFile() {
		return fmt.Errorf("k3s reads %s after %s; move its datastore settings into %s",
			d.file, ownFileName, configFile())
	}
	return CheckService()
}
