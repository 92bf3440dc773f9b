package serverflags

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"limpet/backup/encryption"
	"limpet/backup/place"
	"limpet/certs/trust"
	"limpet/cli/cmdline"
	"limpet/internal/localnet"
	"limpet/internal/safefile"
	"limpet/internal/textfile"
	"limpet/server/settings"
)

// Document is a configuration file that is being changed. Comments, the order of keys and unknown keys
// are kept.
type Document struct {
	// LocateFile returns where Check finds a file that the member sees at path. nil means at that path.
	LocateFile func(path string) string

	file    string
	source  []byte // the content before the changes
	root    yaml.Node
	unread  error    // not nil if source has text that root lacks, and that a change would delete
	changes []string // what was changed, for the user
	leftOut []string // the flags that were given, and are not stored

	notifyURL string // the content for the file of notify-url-file; empty if it stays
}

// ReadDocument parses the content of a configuration file.
func ReadDocument(file string, data []byte) (*Document, error) {
	d := &Document{file: file, source: data}
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	err := decoder.Decode(&d.root)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s is not valid YAML: %w", file, err)
	}

	// Only the first YAML document counts, as in etcd. Empty ones may follow it.
	var next any
	for err == nil && next == nil {
		err = decoder.Decode(&next)
	}
	if !errors.Is(err, io.EOF) {
		d.unread = errors.New("the text after the first YAML document is ignored: " +
			"remove the line --- or ... between the settings, and indent them alike")
	}

	if len(d.root.Content) == 0 || !hasValue(d.root.Content[0]) { // empty, or comments only
		d.root = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode, Tag: "!!map"}}}
		d.root.HeadComment = strings.TrimSpace(string(textfile.Decode(data))) // the decoder drops it
	}
	if d.root.Content[0].Kind != yaml.MappingNode {
		return nil, fmt.Errorf("%s must be a mapping with names of flags as keys", file)
	}
	return d, nil
}

// SetFromFlags sets the keys for which there are flags or variables. It returns a token instead of setting it,
// since the token is kept in another file.
func (d *Document) SetFromFlags(c *cli.Context, all []Setting) (token string, err error) {
	for _, f := range Flags(all) {
		name := f.Names()[0]
		if name == "config-file" || name == "version" {
			continue
		}
		if !c.IsSet(name) {
			value := os.Getenv(EnvVars(name)[0])
			if value == "" {
				continue
			}
			if err := setFlag(c, f, value); err != nil {
				return "", fmt.Errorf("invalid value %q for %s: %w", value, EnvVars(name)[0], err)
			}
		}
		if name == "token" {
			t, err := trust.ParseToken(c.String(name))
			if err != nil {
				return "", err
			}
			token = t.Reveal()
			continue
		}
		value := c.String(name)
		if name == "backup-public-key" && value == encryption.NoKey {
			value = ""
		}
		if name == NotifyURLFileFlag && d.notifyURL != "" {
			return "", errors.New("--notify-url and --notify-url-file are both given; give one")
		}
		if name == NotifyURLFlag {
			if err := d.setNotifyURL(value); err != nil {
				return "", err
			}
			continue
		}
		if settings.IsSecret(name, value) {
			if strings.HasPrefix(name, "s3-") {
				return "", errSecretInFile
			} else if !settings.Ignored.AppliesTo(name) {
				return "", fmt.Errorf("--%s is a secret, and all users can read %s: leave it out", name, d.file)
			}
			d.leftOut = append(d.leftOut, name)
			continue
		}
		if p, ok := f.(*cli.StringFlag); ok && p.TakesFile && value != "" && !place.IsURL(value) {
			// Absolute, since a member may start in any folder.
			if value, err = filepath.Abs(value); err != nil {
				return "", err
			}
		}
		if settings.ListenURLs.AppliesTo(name) {
			if value, err = localnet.WithOwnAddresses(value, localnet.New(nil, localnet.Limit{})); err != nil {
				return "", fmt.Errorf("--%s: %w", name, err)
			}
		}

		node := PlainNode(value)
		if _, isText := c.Value(name).(string); isText {
			node = TextNode(value) // in quotes if it looks like a number
		}
		d.Set(name, node)
	}
	return token, nil
}

// Find returns the mapping that has the key, and the key's index in its content. If etcd's mappings do not have
// the key, that is the top mapping; the index is -1 if the key is not there either.
func (d *Document) Find(key string) (in *yaml.Node, at int) {
	top := d.root.Content[0]
	at = -1
	for i := 0; i+1 < len(top.Content); i += 2 {
		if top.Content[i].Value == key && at < 0 {
			at = i
		}
		s, ok := etcdSections[top.Content[i].Value]
		if mapping := top.Content[i+1]; ok && mapping.Kind == yaml.MappingNode {
			for j := 0; j+1 < len(mapping.Content); j += 2 {
				if s.flags[mapping.Content[j].Value] == key {
					return mapping, j
				}
			}
		}
	}
	return top, at
}

// Value returns the value of a flag of limpet server, or "" if it is missing.
func (d *Document) Value(key string) string { return d.Flags()[key] }

// Flags returns the values of the flags of limpet server that the file has, by their names.
func (d *Document) Flags() map[string]string {
	values, _ := d.values(func(string) {}) // Check reports the faults, which a change may repair
	flags := map[string]string{}
	for _, f := range Flags(Settings()) {
		if v := values[f.Names()[0]]; hasValue(&v) {
			flags[f.Names()[0]] = ValueText(&v, f)
		}
	}
	return flags
}

// Set sets the value of a key, and keeps its comment.
func (d *Document) Set(key string, value *yaml.Node) {
	if key == portKey {
		d.keepPortValues()
	}

	in, i := d.Find(key)
	if i < 0 {
		in.Content = append(in.Content, TextNode(key), value)
		d.changes = append(d.changes, fmt.Sprintf("%s: %s", key, value.Value))
		return
	}
	old := in.Content[i+1]
	if old.Kind == yaml.ScalarNode && old.Value == value.Value {
		return
	}
	value.LineComment = old.LineComment
	in.Content[i+1] = value
	was := settings.Shown(key, ValueText(old, nil))
	d.changes = append(d.changes, fmt.Sprintf("%s: %s (was %s)", key, value.Value, was))
}

// CheckSpelling returns an error if a key is neither known nor in the file, but similar to a known one. Other
// unknown keys pass, since they may belong to another release.
func (d *Document) CheckSpelling(all []Setting, keys ...string) error {
	known := knownKeys(all)
	for _, key := range keys {
		if _, i := d.Find(key); i >= 0 || slices.Contains(known, key) {
			continue
		}
		if near := cmdline.Nearest(key, known); near != "" {
			return fmt.Errorf("unknown key %s; did you mean %s?", key, near)
		}
	}
	return nil
}

// Unset removes a key, so that its default is used.
func (d *Document) Unset(key string) {
	d.removeKey(key)
	if key == NotifyURLFlag {
		d.removeKey(NotifyURLFileFlag)
	}
}

func (d *Document) removeKey(key string) {
	if in, i := d.Find(key); i >= 0 {
		in.Content = slices.Delete(in.Content, i, i+2)
		d.changes = append(d.changes, key+": reset to its default")
	}
}

// isEdited reports whether more than the token has changed, which is in another file.
func (d *Document) isEdited() bool {
	return slices.ContainsFunc(d.changes, func(c string) bool { return !strings.HasPrefix(c, "the token:") })
}

// encode returns the new content of the file. It keeps the formatting if no key has changed.
func (d *Document) encode() ([]byte, error) {
	switch {
	case !d.isEdited():
		return d.source, nil
	case d.unread != nil:
		return nil, fmt.Errorf("cannot change %s without a loss, since %w", d.file, d.unread)
	case len(d.root.Content[0].Content) == 0 && d.root.HeadComment == "":
		return nil, nil
	}

	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	err := errors.Join(enc.Encode(&d.root), enc.Close())
	return b.Bytes(), err
}

func (d *Document) read(all []Setting) (*Reader, *cli.Context, error) {
	return readWithoutFlags(all, func(r *Reader, c *cli.Context) error {
		data, err := d.encode()
		if err != nil {
			return err
		}
		return r.readContent(c, d.file, data)
	})
}

// Read is ReadFile for the document as it is now.
func (d *Document) Read() (*cli.Context, settings.Config, error) {
	r, c, err := d.read(Settings())
	return c, r.Config, err
}

// Check returns an error if limpet server would refuse the file, or would misread it after a change. It writes the
// warnings of limpet server to w.
func (d *Document) Check(w io.Writer, all []Setting) error {
	r, _, err := d.read(all)
	if err != nil {
		return err
	}
	if err := r.checkReadWhole(all, d.isEdited()); err != nil {
		return err
	}
	for _, name := range d.leftOut {
		_, _ = fmt.Fprintf(w, "limpet: --%s is not stored, since it is a secret and has no effect\n", name)
	}
	for _, n := range r.Messages {
		_, _ = fmt.Fprintln(w, "limpet:", strings.TrimSpace(n.Text+" "+strings.TrimSuffix(fmt.Sprintln(n.Attrs...), "\n")))
	}
	if d.LocateFile != nil {
		r.Config = MapFiles(r.Config, d.LocateFile)
	}
	return r.Config.Validate()
}

// WriteToken writes the token into the file that token-file names, unless the file already has it and belongs to owner alone.
func (d *Document) WriteToken(token string, owner *safefile.Owner) error {
	file := d.Value("token-file")
	content := []byte(token + "\n")
	if had, err := os.ReadFile(file); err == nil && bytes.Equal(had, content) && isPrivateTo(file, owner) {
		return nil
	}
	if err := safefile.WriteFor(file, content, 0o600, owner); err != nil {
		return fmt.Errorf("write the token: %w", err)
	}
	d.changes = append(d.changes, "the token: written to "+file)
	return nil
}

// Write replaces the file if its content changes, and prints the changes to w.
func (d *Document) Write(w io.Writer, before []byte) error {
	data, err := d.encode()
	if err != nil {
		return err
	}
	if !bytes.Equal(data, before) {
		mode, owner := d.access()
		if err := safefile.WriteFor(d.file, data, mode, owner); err != nil {
			return err
		}
	}
	return d.PrintChanges(w, "")
}

// access returns the mode and the owner for the file. They stay as they are if somebody has put a secret into it.
func (d *Document) access() (os.FileMode, *safefile.Owner) {
	var stat syscall.Stat_t
	for name, value := range d.Flags() {
		if settings.IsSecret(name, value) && syscall.Stat(d.file, &stat) == nil {
			return os.FileMode(stat.Mode).Perm(), &safefile.Owner{UID: int(stat.Uid), GID: int(stat.Gid)}
		}
	}
	return 0o644, nil
}

// PrintChanges prints the changes to w. If token is not empty, it counts as one unless its file has it.
func (d *Document) PrintChanges(w io.Writer, token string) error {
	changes := slices.Clone(d.changes)
	if token != "" {
		if had, _ := os.ReadFile(d.Value("token-file")); string(had) != token+"\n" {
			changes = append(changes, "the token: differs from the one in "+d.Value("token-file"))
		}
	}
	if len(changes) == 0 {
		_, err := fmt.Fprintf(w, "%s: no change\n", d.file)
		return err
	}
	_, err := fmt.Fprintln(w, strings.Join(changes, "\n"))
	return err
}

// TextNode returns text as a YAML value.
func TextNode(s string) *yaml.Node {
	n := new(yaml.Node)
	n.SetString(s)
	return n
}

// PlainNode is TextNode, but writes numbers, true and false without quotes.
func PlainNode(s string) *yaml.Node {
	n, err := strconv.ParseInt(s, 10, 64)
	isNumber := err == nil && strconv.FormatInt(n, 10) == s
	if isNumber || s == "true" || s == "false" {
		return &yaml.Node{Kind: yaml.ScalarNode, Value: s}
	}
	return TextNode(s)
}

// isPrivateTo reports whether only the owner of a file can use it, and whether that is owner. If owner is nil,
// any owner will do.
func isPrivateTo(file string, owner *safefile.Owner) bool {
	info, err := os.Stat(file)
	if err != nil || info.Mode().Perm()&0o077 != 0 {
		return false
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	return owner == nil || ok && int(st.Uid) == owner.UID
}
