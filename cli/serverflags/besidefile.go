package serverflags

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/server/settings"
)

// besideFile has the flags and variables that a member gets in addition to a configuration file. As in etcd, they
// have no effect.
type besideFile struct {
	flags  map[string]string // values by name
	getenv func(name string) string
}

// newBesideFile copies the flags of c. The caller must not have read the file into c yet.
func newBesideFile(c *cli.Context, getenv func(string) string) besideFile {
	b := besideFile{flags: map[string]string{}, getenv: getenv}
	for _, name := range c.LocalFlagNames() {
		b.flags[name] = c.String(name)
	}
	return b
}

// CheckBesideFile returns the error with which limpet server would refuse these arguments and variables, if its
// configuration file has the settings inFile. It ignores arguments that it cannot parse.
func CheckBesideFile(args []string, variables map[string]string, inFile settings.Config) error {
	set := flag.NewFlagSet("server", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	for _, f := range Flags(Settings()) {
		if err := f.Apply(set); err != nil {
			return err
		}
	}
	_ = set.Parse(args) // a wrapper may have further arguments

	getenv := func(name string) string { return variables[name] }
	return newBesideFile(cli.NewContext(nil, set, nil), getenv).check(inFile)
}

// check returns an error if b has a restriction that the file lacks. The member would admit callers that its owner
// means to keep out. The error names all such restrictions, in one line.
func (b besideFile) check(inFile settings.Config) error {
	var remedies []string
	for _, s := range Settings() {
		key := cmp.Or(s.NewerName, s.Name)
		source, text := b.lookUp(s.Name)
		if source == "" || !settings.Restricts.AppliesTo(key) {
			continue
		}

		given, _, err := readWithoutFlags(Settings(), func(r *Reader, c *cli.Context) error {
			r.IsSet[s.Name] = true
			return setFlag(c, s.Flag, text)
		})
		if err != nil {
			return fmt.Errorf("invalid value %q for %s: %w", text, source, err)
		}

		wanted := given.Config.Flags().Find(key).Text()
		admitsAll := wanted == settings.DefaultFlags().Find(key).Text() || wanted == "*"
		if !admitsAll && wanted != inFile.Flags().Find(key).Text() {
			remedies = append(remedies, fmt.Sprintf("set %q in that file, or remove %s", key+": "+wanted, source))
		}
	}

	if len(remedies) == 0 {
		return nil
	}
	return fmt.Errorf("flags and variables that restrict access would be ignored beside a configuration file: %s",
		strings.Join(remedies, "; "))
}

// lookUp returns the flag or variable that gives a setting, and its text. source is empty if there is none.
func (b besideFile) lookUp(name string) (source, text string) {
	if text, isSet := b.flags[name]; isSet {
		return "--" + name, text
	}
	for _, variable := range EnvVars(name) {
		if text := b.getenv(variable); text != "" {
			return variable, text
		}
	}
	return "", ""
}
