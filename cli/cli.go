package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/history"
	"limpet/cluster"
	"limpet/internal/memory"
	"limpet/systemd"
	"limpet/witness"
)

// Run executes the command line, which is os.Args, and returns the exit code.
func Run(args []string, version string) int {
	memory.LimitHeap()
	// The name by which the program was started selects what it is: etcdctl, or etcd, which runs the server unless
	// one of etcd's other commands is named.
	switch strings.TrimSuffix(filepath.Base(args[0]), ".exe") {
	case "etcdctl":
		return runEtcdctl(hideSecrets(args, false)[1:])
	case "etcd":
		args = hideSecrets(args, true)[1:]
		if len(args) == 0 || args[0] != gatewayName && args[0] != grpcProxyName {
			args = append([]string{"server"}, args...)
		}
		args = append([]string{"limpet"}, args...)
	default:
		args = hideSecrets(args, slices.Contains(args, "server"))
	}
	err := cmdline.Execute(newApp(version, os.Stdout), args)
	if err == nil {
		return 0
	}
	if code := cmdline.ExitCode(0); errors.As(err, &code) {
		return int(code)
	}
	fmt.Fprintf(os.Stderr, "limpet: %v\n", err)
	switch {
	case errors.As(err, new(cmdline.UsageError)):
		return 2
	case errors.Is(err, cluster.ErrRemoved), errors.Is(err, witness.ErrRemoved):
		return systemd.ExitRemoved
	}
	return 1
}

func newApp(version string, out io.Writer) *cli.App {
	app := &cli.App{
		Name:            "limpet",
		Usage:           "a small, replicated, etcd-compatible key-value store",
		Version:         version,
		HideVersion:     true, // the flag --version below prints more than urfave/cli's
		HideHelpCommand: true, // replaced by helpCommand
		Writer:          out,
		Description: "Start a member with\n\n" +
			"    limpet server\n\n" +
			"and use it with any etcd client, or with the built-in etcdctl:\n\n" +
			"    limpet etcdctl put greeting hello\n" +
			"    limpet etcdctl get greeting\n\n" +
			"If install.sh has installed limpet on this machine, the commands use that member. They\n" +
			"find it with /etc/limpet/config.yaml, or with the file that LIMPET_CONFIG_FILE names.\n" +
			"Flags and variables win over that file.",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "version", Aliases: []string{"v"}, Usage: "print the versions, as limpet version does"}, cli.HelpFlag},
		Commands: []*cli.Command{
			serverCommand(version), statusCommand(), wearCommand(), history.GetCommand(), history.HistoryCommand(),
			history.DiffCommand(), history.UndeleteCommand(), history.SQLCommand(), memberCommand(),
			witnessCommand(version), snapshotCommand(version), backupCommand(), restoreBackupCommand(version),
			recoverCommand(version), checkCommand(), importCommand(version), exportCommand(), tokenCommand(),
			certCommand(), configCommand(), serviceCommand(), k3sCommand(), etcdctlCommand(), gatewayCommand(),
			grpcProxyCommand(), completionCommand(), manCommand(version), versionCommand(version), helpCommand(),
		},
		// Run prints errors, once and without the whole help.
		ExitErrHandler: func(*cli.Context, error) {},
		OnUsageError:   cmdline.OnUsageError,
		Action: func(c *cli.Context) error {
			switch {
			case c.Args().Present():
				return unknownCommand(c, c.App.Commands)
			case c.Bool("version"):
				return printVersions(c.App.Writer, version)
			}
			return cli.ShowAppHelp(c)
		},
	}
	for _, c := range app.Commands {
		setDefaults(c)
	}
	return app
}

// setDefaults sets the fields that all commands have in common, in c and its subcommands.
func setDefaults(c *cli.Command) {
	for _, below := range c.Subcommands {
		setDefaults(below)
	}
	c.OnUsageError = cmdline.OnUsageError
	switch {
	case c.SkipFlagParsing:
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
		c.CustomHelpTemplate = cmp.Or(c.CustomHelpTemplate, cli.CommandHelpTemplate)
	case c.Name != "server": // which must not repeat a token that stands in the wrong place
		do := c.Action
		c.Action = func(c *cli.Context) error {
			if c.Args().Present() {
				return fmt.Errorf("%s takes no arguments, got %q; see %s --help", cmdline.CommandPath(c), c.Args().First(), cmdline.CommandPath(c))
			}
			return do(c)
		}
	}
	checkRequired(c)
	refuseRemotePaths(c)
}

// requiredMark ends the help of a flag that has to be given.
const requiredMark = " (required)"

// checkRequired makes a command name its missing flags. urfave/cli would print the whole help before that.
func checkRequired(c *cli.Command) {
	required := map[string]string{} // usage by name
	for _, f := range c.Flags {
		if s, ok := cmdline.UnwrapFlag(f).(*cli.StringFlag); ok && s.Required {
			required[s.Name] = s.Usage
			s.Required, s.Usage = false, s.Usage+requiredMark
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
var etcdctlCommands = []string{"put", "del", "txn", "watch", "lease", "alarm", "defrag", "compaction", "endpoint", "user", "role", "auth", "lock", "elect"}

// unknownCommand returns an error about the first argument, which is not the name of any of these commands.
func unknownCommand(c *cli.Context, commands []*cli.Command) error {
	word, path := c.Args().First(), cmdline.CommandPath(c)
	if path == "limpet" && slices.Contains(etcdctlCommands, word) {
		return fmt.Errorf("there is no command %q; did you mean limpet etcdctl %s?", word, word)
	}
	var names []string
	for _, below := range commands {
		names = append(names, below.Names()...)
	}
	return fmt.Errorf("there is no command %q; %s", strings.TrimPrefix(path+" "+word, "limpet "), cmdline.Hint(path+" ", word, names, path))
}
