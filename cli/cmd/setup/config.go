package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/cli/change"
	"limpet/cli/cmdline"
	"limpet/cli/copies/recoverykey"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/cli/serverflags"
	"limpet/server/admin"
	"limpet/server/settings"
)

// ConfigCommand returns limpet config.
func ConfigCommand() *cli.Command {
	all := configSettings()
	flags := cmdline.WithCachedNames([]cli.Flag{
		configFileFlag(),
		&cli.StringSliceFlag{Name: "unset", Usage: "reset this key to its default"},
		&cli.BoolFlag{Name: "dry-run", Usage: "print what would change, and write nothing"},
		&cli.BoolFlag{Name: "restart", Usage: "restart the service; roll back if the member does not become ready"},
		&cli.BoolFlag{Name: "force", Usage: "skip the checks that protect the cluster and the data"},
		&cli.StringFlag{Name: "token-owner", Usage: "owner of the token file; only root can set another user"},
	})
	flags = append(flags, printer.OutputFlag()) // its value would not be checked with cached names
	for _, f := range cmdline.WithCachedNames(serverflags.Flags(all)) {
		if name := f.Names()[0]; name != "config-file" && name != "version" {
			flags = append(flags, f)
		}
	}
	return &cli.Command{
		Name:  "config",
		Usage: "change, check and show the settings of a member",
		Subcommands: []*cli.Command{cmdline.Declare(cmdline.ResetsEmptySettings, &cli.Command{
			Name:  "set",
			Usage: "write flags and LIMPET_ variables into a configuration file",
			Description: "Accepts every flag of limpet server, and leaves other keys unchanged. The file is only\n" +
				"written if a member could start with the new settings. A token goes into the file that\n" +
				"token-file names, or into a file next to the configuration file. Only the owner can read the\n" +
				"token file. The URL of --notify-url is stored in the same way. For an installed member, the\n" +
				"service's unit and timer are updated, and a new --data-dir moves the data. --restart is\n" +
				"refused if it would stop the cluster. Without settings, the command only checks the file.\n\n" +
				"    limpet config set --restart --quota-backend-bytes 4294967296\n" +
				"    limpet config set --restart --data-dir /srv/ssd/limpet\n" +
				"    limpet config set --restart --notify-url -      (asks for the URL, which is a secret)\n" +
				"    limpet config set --restart --unset join\n" +
				"    limpet config set --file other.yaml",
			CustomHelpTemplate: configHelp,
			Flags:              flags,
			Action:             func(c *cli.Context) error { return setConfig(c, all) },
		}), cmdline.Declare(cmdline.Harmless, &cli.Command{
			Name:        "get",
			Usage:       "print the value of a key in a configuration file",
			ArgsUsage:   "KEY",
			Description: "The command fails if the file does not have the key. A member then uses the default.",
			Flags:       []cli.Flag{configFileFlag()},
			Action:      getConfig,
		}), showCommand()},
	}
}

// configSettings omits etcd's old --force, which limpet server ignores.
func configSettings() []serverflags.Setting {
	return slices.DeleteFunc(serverflags.Settings(), func(s serverflags.Setting) bool { return s.Name == "force" })
}

// SameSettings is the fact that limpet config set would not change a file with these flags.
func SameSettings(c *cli.Context, file string, flags []string) (any, error) {
	flags = append([]string{"--dry-run", "--file", file}, flags...)
	return program.WithFlags(c, ConfigCommand().Command("set"), flags, func(c *cli.Context) (bool, error) {
		ch, err := change.Begin(file, c.App.Writer, c.App.ErrWriter)
		if err == nil {
			err = changeConfig(c, ch, file, configSettings())
		}
		return err == nil && len(ch.Changes) == 0, err
	})
}

// PortRefusal is the fact ports: why a member could not listen, with a file as these flags would change it. It is empty
// if it could.
func PortRefusal(c *cli.Context, file string, flags []string) (any, error) {
	return program.WithFlags(c, ConfigCommand().Command("set"), flags, func(c *cli.Context) (string, error) {
		ch, err := change.Begin(file, c.App.Writer, c.App.ErrWriter)
		if err != nil {
			return "", err
		}
		if err := editConfig(c, ch, configSettings()); err != nil {
			return "", err
		}
		return ch.PortRefusal()
	})
}

// ParseSettings parses words as limpet config set does, with the same errors, and changes nothing. It returns nil if
// the words only ask for help, which it prints.
func ParseSettings(c *cli.Context, words []string) (parsed *cli.Context, _ error) {
	set := ConfigCommand().Command("set")
	set.Action = func(given *cli.Context) error {
		parsed = given
		return nil
	}

	// urfave/cli prints a usage error, and the help, only for a command of an app.
	app := &cli.App{
		Name: "limpet config", Commands: []*cli.Command{set}, Writer: c.App.Writer, ErrWriter: c.App.ErrWriter,
		ExitErrHandler: func(*cli.Context, error) {},
	}
	err := cmdline.Execute(app, append([]string{app.Name, set.Name}, words...))
	return parsed, err
}

func configFileFlag() cli.Flag {
	return &cli.StringFlag{Name: "file", Usage: "the configuration file; default: LIMPET_CONFIG_FILE or /etc/limpet/config.yaml"}
}

// configFilePath returns the file that --file names, or else that of the installed member. It does not read the
// file, since the command may be about to repair it.
func configFilePath(c *cli.Context) (string, error) {
	if c.IsSet("file") {
		return c.String("file"), nil
	}
	file := change.InstalledFile()
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) && os.Getenv("LIMPET_CONFIG_FILE") == "" {
		return "", cmdline.NewUsageError(fmt.Errorf("--file is missing, and %s does not exist; see %s --help", file, cmdline.CommandPath(c)))
	}
	return file, nil
}

func getConfig(c *cli.Context) error {
	if c.NArg() != 1 {
		return fmt.Errorf("limpet config get takes one key, got %d; see limpet config get --help", c.NArg())
	}
	file, err := configFilePath(c)
	if err != nil {
		return err
	}
	key := c.Args().First()
	if key == serverflags.NotifyURLFlag {
		return serverflags.ErrNotifyURLIsSecret
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("--file: %w", err)
	}
	doc, err := serverflags.ReadDocument(file, data)
	if err != nil {
		return err
	}
	if err := doc.CheckSpelling(serverflags.Settings(), key); err != nil {
		return err
	}
	value := doc.Value(key) // Find does not follow aliases
	if in, i := doc.Find(key); i >= 0 {
		value = serverflags.ValueText(in.Content[i+1], nil)
	} else if value == "" {
		return fmt.Errorf("%s does not have the key %s", file, key)
	}

	if settings.IsSecret(key, value) {
		printer.Private(c.App.Writer)
	}
	_, err = fmt.Fprintln(c.App.Writer, value)
	return err
}

// configHelp is the help of limpet config set. It leaves out the two hundred flags of limpet server, which has
// its own help.
const configHelp = `limpet config set: {{.Usage}}

  limpet config set [--file FILE] [--unset KEY] [--restart] [flags of limpet server]

{{.Description}}

  --file FILE          the configuration file; default: LIMPET_CONFIG_FILE or /etc/limpet/config.yaml
  --unset KEY          reset this key to its default; may be repeated
  --dry-run            print what would change, and write nothing
  --restart            restart the service; roll back if the member does not become ready
  --force              skip the checks that protect the cluster and the data
  --token-owner USER   owner of the token file; only root can set another user
  --output, -o FORMAT  text or json
`

func setConfig(c *cli.Context, all []serverflags.Setting) error {
	file, err := configFilePath(c)
	if err != nil {
		return err
	}
	ch, err := change.Begin(file, program.DialogOf(c).TextWriter(), c.App.ErrWriter)
	if err != nil {
		return err
	}
	return changeConfig(c, ch, file, all)
}

// editConfig puts the flags and variables into ch.
func editConfig(c *cli.Context, ch *change.Change, all []serverflags.Setting) (err error) {
	if name := c.String("token-owner"); name != "" {
		if ch.Owner, err = change.LookUpOwner(name); err != nil {
			return err
		}
	}
	if err := ch.CheckSpelling(all, c.StringSlice("unset")...); err != nil {
		return err
	}
	if err := askNotifyURL(c); err != nil {
		return err
	}
	if err := ch.SetFlags(c, all); err != nil {
		return err
	}
	for _, key := range c.StringSlice("unset") {
		ch.Unset(key)
	}
	return nil
}

func changeConfig(c *cli.Context, ch *change.Change, file string, all []serverflags.Setting) error {
	if err := editConfig(c, ch, all); err != nil {
		return err
	}
	o := change.Options{
		DryRun: c.Bool("dry-run"), Restart: c.Bool("restart"), Force: c.Bool("force"), MayWait: true,
		ByInstaller: os.Getenv("INSTALL_LIMPET_STARTS") != "",
	}
	if isDone, err := change.InstallStep(c.Context, ch, o); isDone {
		return err
	}
	if o.DryRun {
		return applyConfig(c, ch, file, o)
	}
	return ch.Node().Run(c, func() error { return applyConfig(c, ch, file, o) })
}

func applyConfig(c *cli.Context, ch *change.Change, file string, o change.Options) error {
	if err := ch.Apply(c.Context, o); err != nil {
		return err
	}
	named := append(c.LocalFlagNames(), c.StringSlice("unset")...)
	isAboutBackup := slices.ContainsFunc(named, func(name string) bool {
		return strings.HasPrefix(name, "backup") || strings.HasPrefix(name, "s3-")
	})
	if cfg := memberConfig(file); cfg != nil && isAboutBackup && o.Restart && !o.DryRun && !o.ByInstaller {
		// The cluster may have another value, although the file has not changed. A member that waits has no cluster.
		_ = admin.Of(cfg.DataDir).ShareBackup(context.WithoutCancel(c.Context), named...)
	}
	if !o.DryRun {
		WarnOfMemberSettings(c.Context, c.App.ErrWriter, file)
	}
	result := map[string]any{
		"file": file, "changes": ch.Changes, "dry_run": o.DryRun, "restarted": o.Restart && !o.DryRun,
	}
	return program.DialogOf(c).PrintResult(result, "") // Apply has printed the text
}

// askNotifyURL replaces --notify-url - by the standard input.
func askNotifyURL(c *cli.Context) error {
	if c.String(serverflags.NotifyURLFlag) != "-" {
		return nil
	}
	url, err := recoverykey.ReadInput(c.Context, "Paste the webhook's URL, and press Enter. It is not shown.")
	if err != nil || url == "" {
		return cmp.Or(err, errors.New("--notify-url: the input is empty; --unset notify-url removes the webhook"))
	}
	return c.Set(serverflags.NotifyURLFlag, url)
}
