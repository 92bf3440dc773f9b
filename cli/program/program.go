// Package program answers: what do limpet and its small build for a witness have in common as programs? That is the
// help, the errors and exit codes, and the commands version, service and facts, which install.sh calls.
package program

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/printer"
	"limpet/internal/shell"
	"limpet/systemd"
)

// Run executes a command line, prints its error, and returns the exit code. The errors in removed mean that the
// process has left its cluster.
func Run(app *cli.App, args []string, removed ...error) int {
	app.ErrWriter = filteredWriter{cmp.Or[io.Writer](app.ErrWriter, os.Stderr)}
	err := cmdline.Execute(app, args)
	if err == nil {
		return 0
	}
	if code := cmdline.ExitCode(0); errors.As(err, &code) {
		return int(code)
	}
	_, _ = fmt.Fprintf(app.ErrWriter, "limpet: %v\n", err)
	switch {
	case errors.As(err, new(cmdline.UsageError)):
		return 2
	case slices.ContainsFunc(removed, func(target error) bool { return errors.Is(err, target) }):
		return systemd.ExitRemoved
	}
	return 1
}

// filteredWriter applies shell.Filter. Each write must have whole characters.
type filteredWriter struct{ io.Writer }

func (w filteredWriter) Write(text []byte) (int, error) {
	_, err := io.WriteString(w.Writer, shell.Filter(string(text)))
	return len(text), err
}

// Complete adds the common commands and flags to an app that has its own commands and its version. etcdVersion is
// empty if the program has no API.
func Complete(app *cli.App, etcdVersion string) {
	app.Name = "limpet"
	app.HideVersion = true     // the flag --version below prints more than urfave/cli's
	app.HideHelpCommand = true // replaced by helpCommand
	app.Flags = []cli.Flag{
		&cli.BoolFlag{Name: "version", Aliases: []string{"v"}, Usage: "print the versions, as limpet version does"},
		cli.HelpFlag, helpAllFlag(),
	}
	app.Commands = append(app.Commands, versionCommand(app.Version, etcdVersion), helpCommand())
	app.ExitErrHandler = func(*cli.Context, error) {} // Run prints errors, once and without the whole help
	app.OnUsageError = cmdline.OnUsageError
	app.Action = func(c *cli.Context) error {
		switch {
		case c.Args().Present():
			return unknownCommand(c, app.Commands)
		case c.Bool("version"):
			return printVersions(app.Writer, app.Version, etcdVersion)
		}
		return cli.ShowAppHelp(c)
	}
	for _, c := range app.Commands {
		setDefaults(c)
	}
}

// setDefaults sets the fields that all commands have in common, in c and its subcommands.
func setDefaults(c *cli.Command) {
	for _, below := range c.Subcommands {
		setDefaults(below)
	}
	c.OnUsageError = cmdline.OnUsageError
	c.Before = refuseEmptyValues
	for _, f := range c.Flags {
		if s, ok := f.(*cli.StringFlag); ok && s.Name == "output" && s.Action == nil {
			s.Action = CheckOutput("text", "json")
		}
	}
	switch {
	case c.SkipFlagParsing:
		return
	case len(c.Subcommands) > 0:
		do := c.Action
		if do == nil {
			do = cli.ShowSubcommandHelp
		}
		c.Action = func(c *cli.Context) error {
			if c.Args().Present() {
				return unknownCommand(c, c.Command.Subcommands)
			}
			return do(c)
		}
	case c.ArgsUsage != "":
		// Otherwise urfave/cli takes an argument "help" or "h", which may be a key, for its command help.
		c.HideHelpCommand = true
	case !cmdline.Has(c, cmdline.Unchecked):
		do := c.Action
		c.Action = func(c *cli.Context) error {
			if c.Args().Present() {
				return fmt.Errorf("%s takes no arguments, got %q; see %s --help", cmdline.CommandPath(c), c.Args().First(), cmdline.CommandPath(c))
			}
			return do(c)
		}
	}
	checkRequired(c)
	addHelpAll(c)
}

// RequiredMark ends the help of a flag that has to be given.
const RequiredMark = " (required)"

// checkRequired makes a command name its missing flags. urfave/cli would print the whole help before that.
func checkRequired(c *cli.Command) {
	required := map[string]string{} // usage by name
	for _, f := range c.Flags {
		if s, ok := cmdline.UnwrapFlag(f).(*cli.StringFlag); ok && s.Required {
			required[s.Name] = s.Usage
			s.Required, s.Usage = false, s.Usage+RequiredMark
		}
	}
	do := c.Action
	if len(required) == 0 {
		return
	}
	c.Action = func(c *cli.Context) error {
		for _, name := range slices.Sorted(maps.Keys(required)) {
			if !c.IsSet(name) {
				return cmdline.NewUsageError(fmt.Errorf("--%s is missing (%s); see %s --help", name, required[name], cmdline.CommandPath(c)))
			}
		}
		return do(c)
	}
}

func helpCommand() *cli.Command {
	return &cli.Command{
		Name: "help", Aliases: []string{"h"}, Usage: "show the help of a command", ArgsUsage: "[COMMAND]",
		SkipFlagParsing: true,
		Action: func(c *cli.Context) error {
			if !c.Args().Present() {
				return cli.ShowAppHelp(c)
			}
			return cmdline.Execute(c.App, slices.Concat([]string{c.App.Name}, c.Args().Slice(), []string{"--help"}))
		},
	}
}

// etcdctlCommands has the commands of etcdctl for which limpet has none of its own.
var etcdctlCommands = []string{
	"txn", "watch", "lease", "alarm", "defrag", "compaction", "endpoint", "user", "role", "auth", "lock", "elect",
}

// unknownCommand returns an error about the first argument, which is not the name of any of these commands.
func unknownCommand(c *cli.Context, commands []*cli.Command) error {
	word, path := c.Args().First(), cmdline.CommandPath(c)
	if path == "limpet" && c.App.Command("etcdctl") != nil && slices.Contains(etcdctlCommands, word) {
		return fmt.Errorf("there is no command %q; did you mean limpet etcdctl %s?", word, word)
	}
	var names []string
	for _, below := range commands {
		names = append(names, below.Names()...)
	}
	return fmt.Errorf("there is no command %q; %s", strings.TrimPrefix(path+" "+word, "limpet "), cmdline.Hint(path+" ", word, names, path))
}

// StopSignals returns the signals that stop a member. SIGHUP is one of them on a terminal, which sends it when
// it closes. Otherwise it reloads the configuration.
func StopSignals() []os.Signal {
	ends := []os.Signal{syscall.SIGTERM, syscall.SIGINT}
	if printer.IsTerminal(os.Stdin) {
		ends = append(ends, syscall.SIGHUP)
	}
	return ends
}

// WithArguments returns an action that calls do if the command has minArgs to maxArgs arguments.
func WithArguments(minArgs, maxArgs int, do func(c *cli.Context, args []string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		args, err := cmdline.Arguments(c, minArgs, maxArgs)
		if err != nil {
			return err
		}
		return do(c, args)
	}
}
