package change

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/backup/place"
	"limpet/cli/program"
	"limpet/cli/serverflags"
	"limpet/internal/fileutil"
	"limpet/internal/safefile"
	"limpet/internal/shell"
	"limpet/server/settings"
	"limpet/systemd"
)

// Options says how a change is applied.
type Options struct {
	DryRun  bool // only check and print
	Restart bool // start or restart the service, also if nothing changes
	Force   bool // skip the checks that protect the cluster and the data
	// MayWait accepts a member that waits for other boards after the restart, unless it has served before.
	MayWait bool
	// ByInstaller means that install.sh calls. It has taken the turn, and asked whether the member can stop, before it
	// replaced the program. It may not have made the service yet.
	ByInstaller bool
}

// Change is a change of a configuration file, and of what depends on it.
type Change struct {
	*serverflags.Document
	Service *Service        // nil: none is installed for the file
	Owner   *safefile.Owner // of secrets and folders; by default the user of Service
	Changes []string        // Apply sets it to the lines that it prints about the changes
	// Destination is the backup destination of the new settings, if the caller has opened it. That is needed if a key
	// for it comes from SetSecret.
	Destination place.Objects

	file          string
	before        []byte
	out, warnings io.Writer
	waits         io.Writer         // is told why the change waits, also if warnings are discarded
	token         string            // "": it stays
	secrets       map[string]string // contents by path
	named         []string          // the keys that the caller has set, also to their old values
	isNewNode     bool              // install.sh installs the service for the first time
	wantsNoKey    bool              // the caller has given --backup-public-key none

	old, next       settings.Config
	oldPaths, paths systemd.Service // what the service needs for old and for next
	moves           bool            // the data moves from old.DataDir to next.DataDir
	inTurn          *Voter          // nil unless the change has asked for the turn to stop
}

// Begin reads a configuration file, which may be missing. Only Apply writes.
func Begin(file string, out, warnings io.Writer) (*Change, error) {
	before, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("--file: %w", err)
	}
	c := &Change{file: file, before: before, out: out, warnings: warnings, waits: warnings}
	c.secrets = map[string]string{}
	c.Changes = []string{} // not null in JSON
	if c.Document, err = serverflags.ReadDocument(file, before); err != nil {
		return nil, err
	}
	_, c.old, _ = c.Read() // the change may be a repair
	c.old.DataDir = c.Value("data-dir")
	c.Service = FindService(file)
	if c.Service != nil && installer("STEP") != "check" { // install.sh makes a missing user after that step
		c.Owner, err = LookUpOwner(c.Service.User)
	}
	return c, err
}

// Set sets a key. A path must be absolute.
func (c *Change) Set(key, value string) {
	c.Document.Set(key, serverflags.PlainNode(value))
	c.named = append(c.named, key)
}

// SetAll sets several keys. An empty value means the default.
func (c *Change) SetAll(settings map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if settings[key] == "" {
			c.Unset(key)
		} else {
			c.Set(key, settings[key])
		}
	}
}

// SetSecret makes key name a file beside the configuration file, which only Owner can read.
func (c *Change) SetSecret(key, fileName, content string) {
	c.Set(key, c.beside(fileName))
	c.secrets[c.Value(key)] = content
}

// SetFlags sets the keys for which a command has flags of limpet server, or variables.
func (c *Change) SetFlags(flags *cli.Context, all []serverflags.Setting) (err error) {
	if installer("STEP") == "check" { // a restore may follow, which takes secrets that a file must not have
		all = slices.DeleteFunc(slices.Clone(all), func(s serverflags.Setting) bool {
			return strings.HasPrefix(s.Name, "s3-")
		})
	}
	c.wantsNoKey = asksForNoKey(flags)
	if c.wantsNoKey { // dropKey decides, once the destination is set
		all = slices.DeleteFunc(slices.Clone(all), func(s serverflags.Setting) bool { return s.Name == publicKeyFlag })
	}

	c.token, err = c.SetFromFlags(flags, all)
	c.named = append(c.named, flags.LocalFlagNames()...)
	if c.wantsNoKey {
		c.dropKey()
	}
	c.dropStaleAdvertisedURL()
	return err
}

// beside returns an absolute path, since a member may start in any folder.
func (c *Change) beside(name string) string {
	path, _ := filepath.Abs(filepath.Join(filepath.Dir(c.file), name))
	return path
}

func (c *Change) say(format string, args ...any) {
	text := shell.Filter(fmt.Sprintf(format, args...))
	if isBrief() {
		text = program.WithoutEmptyLines(text)
	}
	_, _ = fmt.Fprintln(c.out, text)
}

// isBrief reports whether install.sh calls, and omits details.
func isBrief() bool { return installer("BRIEF") != "" }

func (c *Change) warn(format string, args ...any) {
	_, _ = fmt.Fprintf(c.warnings, "limpet: warning: "+format+"\n", args...)
}

// Apply checks, prints and writes the change. If that or the restart fails, it puts the old files back, and restarts
// a service that was running. Except for a dry run, it must be called within Node.Run.
func (c *Change) Apply(ctx context.Context, o Options) error {
	defer c.endTurn(ctx)
	if err := c.check(ctx, o); err != nil {
		return err
	}
	var keys strings.Builder
	_ = c.PrintChanges(&keys, c.token)
	besides := c.describeFiles(o)
	changes := c.withoutNoChange(keys.String()) + besides
	if o.DryRun {
		if c.moves {
			changes += "the data would move to " + c.next.DataDir
		}
		c.show(changes)
		return nil
	}
	if now, _ := os.ReadFile(c.file); !bytes.Equal(now, c.before) {
		return fmt.Errorf("another command is changing %s: wait until it finishes, and try again", c.file)
	}
	r := &run{Change: c, Options: o, differs: changes != "", besides: besides, wasRunning: c.Service.IsRunning(ctx)}
	if ctx.Err() != nil { // so wasRunning and the checks may be wrong
		return fmt.Errorf("%w. Nothing was changed", context.Cause(ctx))
	}
	return r.apply(ctx)
}

func (c *Change) withoutNoChange(text string) string {
	return strings.TrimPrefix(text, c.file+": no change\n")
}

func (c *Change) show(changes string) {
	c.Changes = strings.FieldsFunc(changes, func(r rune) bool { return r == '\n' })
	c.say("%s", cmp.Or(strings.TrimSpace(changes), c.file+": no change"))
}

// describeFiles returns a line for each secret and folder that changes.
func (c *Change) describeFiles(o Options) (text string) {
	for path, content := range c.secrets {
		if had, _ := os.ReadFile(path); string(had) != content {
			text += "a new secret, stored in " + path + "\n"
		}
	}
	for _, dir := range c.backupFolders(o) {
		if !exists(dir) && exists(filepath.Dir(dir)) && fileutil.MissingMount("/", dir, fileutil.EmptyParent) == "" {
			text += "a new directory: " + dir + "\n" // a running service would see it as read-only
		}
	}
	return text
}
