package serverflags

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"limpet/cli/cmdline"
	"limpet/server/settings"
)

// readContent sets all flags of limpet server from the content of a YAML or JSON file, with etcd's rules:
// keys are names of flags, durations are nanoseconds or Go durations, lists are YAML lists or comma-separated.
// Flags that the file does not set get their defaults, even if the command line or the environment has set them.
func (r *Reader) readContent(c *cli.Context, file string, data []byte) error {
	d, err := ReadDocument(file, data)
	if err != nil {
		return fmt.Errorf("--config-file %w", err)
	}
	if d.unread != nil {
		r.noteMisread(d.unread.Error())
	}
	values, err := d.values(r.noteMisread)
	if err != nil {
		return fmt.Errorf("--config-file %s: %w", file, err)
	}
	if values == nil {
		values = map[string]yaml.Node{}
	}
	port, err := portValues(file, values)
	if err != nil {
		return fmt.Errorf("--config-file: %w", err)
	}
	maps.Copy(values, port)

	// These flags are new ones: those of the context have taken values from the command line.
	for _, f := range Flags(Settings()) {
		name := f.Names()[0]
		if name == "config-file" || name == "version" {
			continue
		}
		text := DefaultText(f)
		if v := values[name]; v.Kind == yaml.MappingNode {
			return fmt.Errorf("--config-file %s: %s is a mapping, want one value", file, name)
		} else if hasValue(&v) {
			text = r.textOfKey(&v, f)
			r.IsSet[name] = true
		}
		if err := setFlag(c, f, text); err != nil {
			return fmt.Errorf("--config-file %s: %s is %q, %w", file, name, text, err)
		}
		delete(values, name)
	}

	for _, key := range slices.Sorted(maps.Keys(values)) {
		if v := values[key]; hasAnchor(&v) && cmdline.Nearest(key, knownKeys(Settings())) == "" {
			r.warn("unknown key in the configuration file; only its anchors have an effect", "key", key)
			delete(values, key)
		}
	}
	r.ConfigFile, r.unknownKeys = file, slices.Sorted(maps.Keys(values))
	r.warnOfReadableSecrets()
	return nil
}

// textOfKey returns the text for flag f, and notes a value v that has the wrong shape for it. Such a value still gives
// the text that earlier releases took from it, so that an upgrade neither moves a backup nor locks out a client.
func (r *Reader) textOfKey(v *yaml.Node, f cli.Flag) string {
	v = cmp.Or(v.Alias, v)
	name, text := f.Names()[0], ValueText(v, f)
	isOneValue := !cmdline.HelpSays(f, cmdline.ListPhrase)
	opensIfEmpty := settings.AllowList.AppliesTo(name) || settings.Access.AppliesTo(name) && isOneValue
	isEmptyRestriction := opensIfEmpty && len(v.Content) > 0 && text == ""

	switch {
	case settings.Ignored.AppliesTo(name):
	case hasMapping(v), isEmptyRestriction:
		r.noteMisread(name + " has an item that is empty or a mapping, and is ignored: write each item as text")
	case v.Kind == yaml.SequenceNode && len(v.Content) != 1 && isOneValue:
		r.noteMisread(name + " is a list, but takes one value: give one")
	case lacksUnit(v, f):
		r.noteMisread(name + " has no unit, so its default is used: add one, as in 90s or 1h")
		return DefaultText(f)
	}
	return text
}

// hasMapping reports whether v is a mapping, or a list with one. An item such as "system: node" is a mapping.
func hasMapping(v *yaml.Node) bool {
	v = cmp.Or(v.Alias, v)
	return v.Kind == yaml.MappingNode || slices.ContainsFunc(v.Content, hasMapping)
}

func hasAnchor(v *yaml.Node) bool { return v.Anchor != "" || slices.ContainsFunc(v.Content, hasAnchor) }

// lacksUnit reports whether v is a duration in seconds or milliseconds without its unit. etcd's files have durations
// in nanoseconds, but none that is below a millisecond, or a millionth of its default.
func lacksUnit(v *yaml.Node, f cli.Flag) bool {
	byDefault, isDuration := f.(*cli.DurationFlag)
	n, err := strconv.ParseInt(v.Value, 0, 64)
	return isDuration && err == nil && n > 0 && n <= max(1e6-1, byDefault.Value.Milliseconds())
}

// LogLevelInFile returns the log level that a configuration file sets, or the default.
func LogLevelInFile(file string) (string, error) {
	c, _, err := ReadFile(file)
	if err != nil {
		return "", err
	}
	return c.String("log-level"), nil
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

// values returns the values of the file by their keys, also those of merge keys (<<). The values in etcd's mappings
// have the names of their flags. With an error, it returns the values that it has read.
func (d *Document) values(noteMisread func(string)) (map[string]yaml.Node, error) {
	var values map[string]yaml.Node
	if err := d.root.Decode(&values); err != nil {
		return values, err
	}

	plain := func(v *yaml.Node) string { return ValueText(v, new(cli.BoolFlag)) } // yes and true are one value
	for _, name := range slices.Sorted(maps.Keys(etcdSections)) {
		s, mapping := etcdSections[name], values[name]
		delete(values, name)
		var entries map[string]yaml.Node
		if err := mapping.Decode(&entries); err != nil {
			return values, fmt.Errorf("%s must be a mapping that has each key once: %w", name, err)
		}

		for _, key := range slices.Sorted(maps.Keys(entries)) { // sorted, since two keys may stand for the same flag
			v := entries[key]
			flag, known := s.flags[key]
			isBlank := len(v.Content) == 0 && (v.Value == "" || v.Value == "false")
			switch {
			case flag != "" && hasValue(&v):
				if other := values[flag]; hasValue(&other) && !slices.Contains([]string{"", plain(&v)}, plain(&other)) {
					noteMisread(flag + " is set twice, and the value in " + name + " is used: remove one")
				}
				values[flag] = v
			case known || !hasValue(&v) || isBlank:
			case !s.strict:
				values[name+"."+key] = v // an unknown key
			case v.Value == "": // a list or a mapping, with which earlier releases have started
				noteMisread(name + " has no key " + key + ", so it is ignored: correct or remove it")
			default:
				if near := cmdline.Nearest(key, slices.Sorted(maps.Keys(s.flags))); near != "" {
					return values, fmt.Errorf("%s has no key %s; did you mean %s?", name, key, near)
				}
				return values, fmt.Errorf("%s has no key %s", name, key)
			}
		}
	}
	return values, nil
}

// hasValue reports whether a key has a value. A key without one leaves the default, as in etcd's sample file.
func hasValue(v *yaml.Node) bool { return v.Kind != 0 && v.ShortTag() != "!!null" }

// DefaultText returns the default of a flag as text. Each type of flag has it in the field Value.
func DefaultText(f cli.Flag) string {
	return fmt.Sprint(reflect.ValueOf(f).Elem().FieldByName("Value"))
}

// ValueText returns a YAML value as text for flag f. Text stays as it was typed, even if YAML takes it for a
// number: a member may be called 0042, or 1.10.
func ValueText(v *yaml.Node, f cli.Flag) string {
	v = cmp.Or(v.Alias, v)
	if v.Kind == yaml.SequenceNode {
		parts := make([]string, len(v.Content))
		for i, p := range v.Content {
			parts[i] = ValueText(p, f)
		}
		return strings.Join(parts, ",")
	}

	var nanoseconds int64 // as etcd writes durations
	if _, ok := f.(*cli.DurationFlag); ok && v.ShortTag() == "!!int" && v.Decode(&nanoseconds) == nil {
		return time.Duration(nanoseconds).String()
	}
	return cmdline.NormalizeValue(f, v.Value)
}
