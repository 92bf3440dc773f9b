package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/testtime"
)

// TestReleasedNames gives each command and flag of a release to the parser. The command's action must get the flag.
// e2e/released also compares defaults and variables, but has to build the releases.
func TestReleasedNames(t *testing.T) {
	testtime.Long(t)
	cleanEnv(t)
	released := map[string]string{}
	for line := range strings.Lines(fileContent(t, "testdata/released-names.txt")) {
		if name, flags, ok := strings.Cut(line, ":"); ok {
			released[name] = flags
		}
	}
	// config set takes the settings of a member, too.
	released["config set"] += strings.NewReplacer("--config-file", "", "--version", "").Replace(released["server"])
	count := 0
	for name, flags := range released {
		parse := parserOf(t, name)
		if _, err := parse(); err != nil {
			t.Errorf("limpet %s: %v", name, err)
		}
		for flag := range strings.FieldsSeq(flags) {
			count++
			accepted := false
			for _, value := range []string{"1", "1s", "json"} { // every type of flag takes one of these
				if c, err := parse(flag + "=" + value); err == nil {
					accepted = cmdline.IsOnCommandLine(c, strings.TrimLeft(flag, "-"))
					break
				}
			}
			if !accepted {
				t.Errorf("limpet %s no longer takes %s", name, flag)
			}
		}
	}
	t.Logf("%d commands with %d flags", len(released), count)
	if count < 1000 {
		t.Errorf("found %d flags, want at least 1000", count)
	}
}

// parserOf returns a function that parses flags for a command, and returns what the command's action would get.
func parserOf(t *testing.T, name string) func(flags ...string) (*cli.Context, error) {
	t.Helper()
	app := newApp("v1", io.Discard)
	app.ErrWriter = io.Discard
	command := &cli.Command{Subcommands: app.Commands}
	for word := range strings.FieldsSeq(name) {
		if command = command.Command(word); command == nil {
			t.Fatalf("the command limpet %s is missing", name)
		}
	}
	return func(flags ...string) (parsed *cli.Context, err error) {
		command.Action = func(c *cli.Context) error {
			parsed = c
			return nil
		}
		err = cmdline.Execute(app, append(strings.Fields("limpet "+name), flags...))
		if err == nil && parsed == nil {
			t.Fatalf("limpet %s %q did not reach the command", name, flags)
		}
		return parsed, err
	}
}
