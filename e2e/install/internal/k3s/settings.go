//go:build linux

package main

import (
	"cmp"
	"fmt"
	"log"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"
)

var (
	longNames = map[string]string{"c": "config", "d": "data-dir", "t": "token", "s": "server"}
	boolFlag  = regexp.MustCompile(`^(cluster-init|secrets-encryption|etcd-s3|debug|selinux|disable-.*)$`)
	variables = map[string]string{
		"data-dir": "K3S_DATA_DIR", "token": "K3S_TOKEN", "token-file": "K3S_TOKEN_FILE", "server": "K3S_URL",
		"cluster-init": "K3S_CLUSTER_INIT", "node-name": "K3S_NODE_NAME",
		"datastore-endpoint": "K3S_DATASTORE_ENDPOINT", "datastore-cafile": "K3S_DATASTORE_CAFILE",
		"datastore-certfile": "K3S_DATASTORE_CERTFILE", "datastore-keyfile": "K3S_DATASTORE_KEYFILE",
	}
)

// settings follows pkg/configfilearg of k3s: the files become flags, which stand before those of the command line.
// The last value of a flag counts. A variable counts only if its flag is missing.
type settings struct {
	args  []string // the command and all flags
	flags map[string][]string
}

func readSettings(args []string) settings {
	commandLine := settings{flags: parseFlags(args[1:])}
	file := cmp.Or(os.Getenv("K3S_CONFIG_FILE"), commandLine.get("config"), "/etc/rancher/k3s/config.yaml")
	args = slices.Concat(args[:1], flagsOfFiles(file), args[1:])
	return settings{args: args, flags: parseFlags(args[1:])}
}

func parseFlags(args []string) map[string][]string {
	flags := map[string][]string{}
	for i := 0; i < len(args); i++ {
		name, value, hasValue := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		name = cmp.Or(longNames[name], name)
		switch {
		case !strings.HasPrefix(args[i], "-"):
			log.Fatalf("the argument %q is not a flag", args[i])
		case hasValue:
		case boolFlag.MatchString(name):
			value = "true"
		case i+1 == len(args):
			log.Fatalf("the flag %s needs a value", name)
		default:
			i++
			value = args[i]
		}
		flags[name] = append(flags[name], value)
	}
	return flags
}

// flagsOfFiles reads a configuration file and its drop-ins. A key replaces the earlier values, unless it ends in +.
func flagsOfFiles(config string) (flags []string) {
	var names []string
	values := map[string][]any{}
	for _, file := range append([]string{config}, must(filepath.Glob(config+".d/*.y*ml"))...) {
		text := "\n" + readText(file)
		var content map[string]any
		check(yaml.Unmarshal([]byte(text), &content))
		byLine := func(a, b string) int { return strings.Index(text, "\n"+a+":") - strings.Index(text, "\n"+b+":") }
		for _, key := range slices.SortedFunc(maps.Keys(content), byLine) {
			name, appends := strings.CutSuffix(key, "+")
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
			list, isList := content[key].([]any)
			if !isList {
				list = []any{content[key]}
			}
			if appends {
				list = append(values[name], list...)
			}
			values[name] = list
		}
	}
	for _, name := range names {
		for _, value := range values[name] {
			flags = append(flags, fmt.Sprintf("--%s=%v", name, value))
		}
	}
	return flags
}

func (s settings) get(name string) string {
	if values := s.flags[name]; len(values) > 0 {
		return values[len(values)-1]
	}
	return os.Getenv(variables[name])
}

func (s settings) dataDir() string { return cmp.Or(s.get("data-dir"), "/var/lib/rancher/k3s") }

func (s settings) serverFile(name string) string { return filepath.Join(s.dataDir(), "server", name) }

// token ends the program if the token file is missing. k3s first waits four minutes for the file.
func (s settings) token() string {
	if file := s.get("token-file"); file != "" {
		return strings.TrimSpace(string(must(os.ReadFile(file))))
	}
	return s.get("token")
}

// prefix returns the beginning of all keys of the API server, with a slash at both ends.
func (s settings) prefix() string {
	prefix := "registry"
	for _, arg := range s.flags["kube-apiserver-arg"] {
		if value, found := strings.CutPrefix(strings.TrimLeft(arg, "-"), "etcd-prefix="); found {
			prefix = value
		}
	}
	return path.Join("/", prefix) + "/"
}
