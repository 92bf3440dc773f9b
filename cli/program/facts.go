package program

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/internal/disks"
)

// Fact answers one question of a script. subject is the word after the name of the fact, and flags are the rest.
type Fact func(c *cli.Context, subject string, flags []string) (any, error)

// AddFacts adds the hidden command "limpet facts NAME [SUBJECT [FLAGS]]", with which install.sh and the packages ask
// for what they would else have to find in sentences. It prints only the value, so a shell parses nothing. An earlier
// install.sh also installs this release, so a fact keeps its name and its meaning.
func AddFacts(app *cli.App, more map[string]Fact) {
	facts := map[string]Fact{
		"version": func(*cli.Context, string, []string) (any, error) { return app.Version, nil },
		"memory":  func(_ *cli.Context, dir string, _ []string) (any, error) { return disks.Of(dir).Memory, nil },

		// install.sh refuses a program with another number.
		"installer":       func(*cli.Context, string, []string) (any, error) { return 1, nil },
		"turns":           func(*cli.Context, string, []string) (any, error) { return true, nil },
		"new-witness-dir": isNewWitnessDir,
		"start-failure": func(c *cli.Context, _ string, _ []string) (any, error) {
			journal, err := io.ReadAll(c.App.Reader)
			return StartFailure(string(journal)), err
		},
	}
	maps.Copy(facts, more)
	app.Commands = append(app.Commands, &cli.Command{
		Name: "facts", Hidden: true, SkipFlagParsing: true,
		Action: func(c *cli.Context) error {
			fact := facts[c.Args().First()]
			if fact == nil {
				return fmt.Errorf("limpet facts wants one of %s", strings.Join(slices.Sorted(maps.Keys(facts)), ", "))
			}
			value, err := fact(c, c.Args().Get(1), c.Args().Slice()[min(2, c.NArg()):])
			if err == nil {
				_, err = fmt.Fprintln(c.App.Writer, value)
			}
			return err
		},
	})
}

// WithFlags parses flags as command would, and calls do instead of the command's action. It discards what do prints to
// the standard output.
func WithFlags[T any](
	c *cli.Context, command *cli.Command, flags []string, do func(*cli.Context) (T, error),
) (result T, err error) {
	command.Action = func(c *cli.Context) (err error) {
		result, err = do(c)
		return err
	}
	app := &cli.App{Commands: []*cli.Command{command}, Writer: io.Discard, ErrWriter: c.App.ErrWriter}
	Complete(app, "")
	err = cmdline.Execute(app, append([]string{app.Name, command.Name}, flags...))
	return result, err
}
