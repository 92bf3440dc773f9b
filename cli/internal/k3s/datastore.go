package k3s

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"limpet/certs"
	"limpet/internal/member/kubeservers"
	"limpet/textfile"
)

// ownFileName is the name that the guides give to the output of limpet k3s-config.
const ownFileName = "limpet.yaml"

const defaultConfigFile = "/etc/rancher/k3s/config.yaml"

// Datastore has the settings of k3s for its datastore.
type Datastore struct {
	Endpoint      string // URLs, comma-separated
	CA, Cert, Key string // files; may be empty
	ForLimpet     bool   // the settings are meant for limpet; otherwise Endpoint may be another datastore

	files   []string // all that were read
	file    string   // the file that has Endpoint
	dataDir string   // of k3s
	invalid error    // a file is not valid YAML

	elections map[string]election // by the keys in electionLists
}

// election says whether a leader election is off, and which file has decided that.
type election struct {
	file string
	off  bool
}

// configFile returns the main file of k3s's configuration.
func configFile() string { return cmp.Or(os.Getenv("K3S_CONFIG_FILE"), defaultConfigFile) }

// Installed returns the settings of the k3s on this machine. They are empty if it has none, or if this user may not
// read them. As in k3s (pkg/configfilearg), the files in config.yaml.d follow config.yaml in the order of their names,
// and the last value of a key counts.
func Installed() Datastore { return readSettings("") }

// WithoutOwnFile returns the settings that k3s would have without OwnFile.
func WithoutOwnFile() Datastore { return readSettings(OwnFile()) }

func readSettings(except string) Datastore {
	files := []string{configFile()}
	entries, _ := os.ReadDir(configFile() + ".d") // the folder is optional
	for _, entry := range entries {
		if ext := strings.ToLower(filepath.Ext(entry.Name())); !entry.IsDir() && (ext == ".yaml" || ext == ".yml") {
			files = append(files, filepath.Join(configFile()+".d", entry.Name()))
		}
	}
	d := Datastore{dataDir: "/var/lib/rancher/k3s", elections: map[string]election{}}
	for _, file := range files {
		data, err := textfile.Read(file)
		if errors.Is(err, os.ErrNotExist) || file == except {
			continue
		}
		if err != nil {
			return Datastore{}
		}
		d.merge(file, data)
	}
	return d
}

// merge takes the keys that a file has.
func (d *Datastore) merge(file string, data []byte) {
	d.files = append(d.files, file)
	d.ForLimpet = d.ForLimpet || filepath.Base(file) == ownFileName
	var document yaml.Node // not a map, since k3s accepts a key twice
	if err := yaml.Unmarshal(data, &document); err != nil {
		d.invalid = fmt.Errorf("%s: %w", file, err)
		return
	}
	if len(document.Content) == 0 {
		return
	}
	fields := map[string]*string{
		"datastore-endpoint": &d.Endpoint, "datastore-cafile": &d.CA, "datastore-certfile": &d.Cert,
		"datastore-keyfile": &d.Key, "data-dir": &d.dataDir,
	}
	pairs := document.Content[0].Content
	for i := 0; i+1 < len(pairs); i += 2 {
		d.mergeElection(file, pairs[i].Value, pairs[i+1])
		field := fields[pairs[i].Value]
		if field == nil {
			continue
		}
		*field = ""
		_ = pairs[i+1].Decode(field) // a list or a map counts as no value
		if field == &d.Endpoint {
			d.file = file
		}
	}
}

// mergeElection takes a key if it is one of electionLists. With a plus, its value is appended; else it replaces.
func (d *Datastore) mergeElection(file, key string, value *yaml.Node) {
	list, appends := strings.CutSuffix(key, "+")
	if !slices.Contains(electionLists, list) && !slices.Contains(olderElectionLists, list) {
		return
	}
	var args []string
	if value.Decode(&args) != nil {
		args = []string{value.Value}
	}
	if off, isSet := kubeservers.ElectionOff(args); isSet || !appends {
		d.elections[list] = election{file, off}
	}
}

// HasFile reports whether the settings were read from a file, among others.
func (d Datastore) HasFile(file string) bool {
	file, err := filepath.Abs(file)
	return err == nil && slices.Contains(d.files, file)
}

// ownEtcd returns the folder of k3s's own etcd if that has data, or "". k3s then ignores the endpoint
// (assignManagedDriver in pkg/cluster/managed.go).
func (d Datastore) ownEtcd() string {
	folder := filepath.Join(d.dataDir, "server", "db", "etcd")
	if _, err := os.Stat(filepath.Join(folder, "member", "wal")); err != nil || d.dataDir == "" {
		return ""
	}
	return folder
}

// tlsConfig returns the TLS settings that k3s makes of its files.
func (d Datastore) tlsConfig() (*tls.Config, error) {
	cfg := new(tls.Config)
	if d.CA != "" {
		data, err := textfile.Read(d.CA)
		if err != nil {
			return nil, fmt.Errorf("datastore-cafile: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(data) {
			return nil, fmt.Errorf("datastore-cafile: %s holds no certificate in PEM", d.CA)
		}
	}
	if d.Cert == "" && d.Key == "" {
		return cfg, nil
	}
	pair, err := certs.ReadPair(d.Cert, d.Key)
	if err != nil {
		return nil, fmt.Errorf("datastore-certfile and datastore-keyfile: %w", err)
	}
	cfg.Certificates = []tls.Certificate{*pair}
	// As etcd's client, present the certificate even if the server asks for one of another authority.
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil }
	return cfg, nil
}
