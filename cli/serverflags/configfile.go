package serverflags

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"limpet/cli/cmdline"
)

// applyConfigFile sets all flags of limpet server from the content of a YAML or JSON file, with etcd's rules:
// keys are names of flags, durations are nanoseconds or Go durations, lists are YAML lists or comma-separated.
// Flags that the file does not set get their defaults, even if the command line or the environment has set
// them. It returns the flags that the file sets, including those that etcd's mappings stand for, and the keys
// that are not known.
func applyConfigFile(c *cli.Context, file string, data []byte) (given, unknown []string, err error) {
	bad := func(format string, args ...any) (_, _ []string, _ error) {
		return nil, nil, fmt.Errorf("--config-file %s"+format, append([]any{file}, args...)...)
	}
	var values map[string]yaml.Node
	if err := yaml.Unmarshal(data, &values); err != nil {
		return bad(" is not valid YAML: %w", err)
	}
	if err := flattenSections(values); err != nil {
		return bad(": %w", err)
	}
	// These flags are new ones: those of the context have taken values from the command line.
	for _, f := range Flags(Settings()) {
		name := f.Names()[0]
		if name == "config-file" || name == "version" {
			continue
		}
		text := DefaultText(f)
		if v := values[name]; hasValue(&v) {
			if v.Kind == yaml.MappingNode {
				return bad(": %s is a mapping, want one value", name)
			}
			text = ValueText(&v, f)
			given = append(given, name)
		}
		if err := c.Set(name, text); err != nil {
			return bad(": %s is %q: %w", name, text, err)
		}
		delete(values, name)
	}
	return given, slices.Sorted(maps.Keys(values)), nil
}

// defaultContext returns a context in which all flags of limpet server have their defaults.
func defaultContext(all []Setting) (*cli.Context, error) {
	set := flag.NewFlagSet("server", flag.ContinueOnError)
	for _, f := range Flags(all) {
		if err := f.Apply(set); err != nil {
			return nil, err
		}
	}
	return cli.NewContext(nil, set, nil), nil
}

// LogLevelInFile returns the log level that a configuration file sets, or the default.
func LogLevelInFile(file string) (string, error) {
	all := Settings()
	c, err := defaultContext(all)
	if err != nil {
		return "", err
	}
	r := &Reader{IsSet: map[string]bool{}}
	if err := r.readFile(c, file); err != nil {
		return "", err
	}
	err = r.applyOlderNames(c, all)
	return c.String("log-level"), err
}

// etcdSection is a mapping in etcd's configuration file.
type etcdSection struct {
	flags map[string]string
	// etcd ignores unknown keys. A strict section refuses them: a misspelt key must not change which clients and
	// members are let in.
	strict bool
}

// etcdSections has etcd's mappings (embed.configYAML) by their names.
var etcdSections = map[string]etcdSection{
	"client-transport-security": {strict: true, flags: map[string]string{
		"ca-file":   "ca-file", // etcd 3.0 to 3.2
		"cert-file": "cert-file", "key-file": "key-file", "client-cert-file": "client-cert-file", "client-key-file": "client-key-file",
		"client-cert-auth": "client-cert-auth", "trusted-ca-file": "trusted-ca-file", "auto-tls": "auto-tls",
		"allowed-cn": "client-cert-allowed-cn", "allowed-cns": "client-cert-allowed-cn",
		"allowed-hostname": "client-cert-allowed-hostname", "allowed-hostnames": "client-cert-allowed-hostname",
		"client-crl-file": "client-crl-file", "skip-client-san-verification": "",
	}},
	"peer-transport-security": {strict: true, flags: map[string]string{
		"ca-file": "peer-ca-file",
		// etcd ignores this key, but many copies of its sample file have it, and their authors expect that it works.
		"peer-client-cert-auth": "peer-client-cert-auth",
		"cert-file":             "peer-cert-file", "key-file": "peer-key-file",
		"client-cert-file": "peer-client-cert-file", "client-key-file": "peer-client-key-file",
		"client-cert-auth": "peer-client-cert-auth", "trusted-ca-file": "peer-trusted-ca-file", "auto-tls": "peer-auto-tls",
		"allowed-cn": "peer-cert-allowed-cn", "allowed-cns": "peer-cert-allowed-cn",
		"allowed-hostname": "peer-cert-allowed-hostname", "allowed-hostnames": "peer-cert-allowed-hostname",
		"peer-crl-file": "peer-crl-file", "skip-client-san-verification": "peer-skip-client-san-verification",
	}},
	"socket-options":   {flags: map[string]string{"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"}},
	"discovery-config": {flags: map[string]string{"token": "discovery-token", "endpoints": "discovery-endpoints"}},
}

// flattenSections moves the values in etcd's mappings to the names of their flags.
func flattenSections(values map[string]yaml.Node) error {
	for name, s := range etcdSections {
		mapping := values[name]
		delete(values, name)
		if !hasValue(&mapping) {
			continue
		}
		if mapping.Kind != yaml.MappingNode {
			return fmt.Errorf("%s is %q, want a mapping", name, mapping.Value)
		}
		var entries map[string]yaml.Node
		if err := mapping.Decode(&entries); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		for _, key := range slices.Sorted(maps.Keys(entries)) { // sorted, since two keys may stand for the same flag
			v := entries[key]
			flag, known := s.flags[key]
			switch {
			case flag != "" && hasValue(&v):
				values[flag] = v
			case s.strict && !known && hasValue(&v) && v.Value != "" && v.Value != "false":
				if near := cmdline.Nearest(key, slices.Sorted(maps.Keys(s.flags))); near != "" {
					return fmt.Errorf("%s has no key %s; did you mean %s?", name, key, near)
				}
				return fmt.Errorf("%s has no key %s", name, key)
			}
		}
	}
	return nil
}

// hasValue reports whether a key has a value. A key without one leaves the default, as in etcd's sample file.
func hasValue(v *yaml.Node) bool { return v.Kind != 0 && v.ShortTag() != "!!null" }

// DefaultText returns the default of a flag as text.
func DefaultText(f cli.Flag) string {
	switch f := f.(type) {
	case *cli.GenericFlag:
		return f.Value.String()
	case *cli.StringFlag:
		return f.Value
	case *cli.Int64Flag:
		return fmt.Sprint(f.Value)
	case *cli.Uint64Flag:
		return fmt.Sprint(f.Value)
	case *cli.DurationFlag:
		return f.Value.String()
	case *cli.BoolFlag:
		return fmt.Sprint(f.Value)
	}
	panic(fmt.Sprintf("cli: flag %T has no default text", f))
}

// ValueText returns a YAML value as text for flag f. Text stays as it was typed, even if YAML takes it for a
// number: a member may be called 0042, or 1.10.
func ValueText(v *yaml.Node, f cli.Flag) string {
	switch v.Kind {
	case yaml.AliasNode:
		return ValueText(v.Alias, f)
	case yaml.SequenceNode:
		parts := make([]string, len(v.Content))
		for i, p := range v.Content {
			parts[i] = ValueText(p, f)
		}
		return strings.Join(parts, ",")
	}
	var n int64
	isNumber := v.ShortTag() == "!!int" && v.Decode(&n) == nil
	switch f := f.(type) {
	case *cli.BoolFlag:
		switch strings.ToLower(v.Value) { // etcd reads YAML 1.1
		case "y", "yes", "on":
			return "true"
		case "n", "no", "off":
			return "false"
		}
	case *cli.DurationFlag:
		if isNumber { // nanoseconds, as etcd writes durations
			return time.Duration(n).String()
		}
	case *cli.Int64Flag, *cli.Uint64Flag:
		if isNumber {
			return strconv.FormatInt(n, 10)
		}
	case *cli.GenericFlag:
		if _, ok := f.Value.(*cmdline.Amount); ok && isNumber {
			return strconv.FormatInt(n, 10)
		}
	}
	return v.Value
}
