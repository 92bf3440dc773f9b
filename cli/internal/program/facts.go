package program

import (
	"fmt"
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
		"version":      func(*cli.Context, string, []string) (any, error) { return app.Version, nil },
		"stop-refusal": stopRefusal,
		"memory":       func(_ *cli.Context, dir string, _ []string) (any, error) { return disks.Of(dir).Memory, nil },

		// install.sh hands a program with another number over to the script of that program's release.
		"installer":       func(*cli.Context, string, []string) (any, error) { return 1, nil },
		"new-witness-dir": isNewWitnessDir,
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

// stopRefusal returns why the member or witness, as role says, must not stop now. It is empty if it may stop.
func stopRefusal(c *cli.Context, role string, flags []string) (any, error) {
	if role == "member" { // the callers restart only limpet, which k3s survives
		flags = append([]string{"--ignore-k3s"}, flags...)
	}
	if _, err := OutputOf(c.App, append([]string{role, "can-stop"}, flags...)); err != nil {
		return err.Error(), nil
	}
	return "", nil
}

// OutputOf runs another command of app, and returns what it would print.
func OutputOf(app *cli.App, args []string) (string, error) {
	var out strings.Builder
	quiet := *app
	quiet.Writer = &out
	err := cmdline.Execute(&quiet, append([]string{app.Name}, args...))
	return out.String(), err
}
