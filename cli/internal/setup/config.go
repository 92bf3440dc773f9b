package setup

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/serverflags"
	"limpet/safefile"
)

// ConfigCommand returns limpet config.
func ConfigCommand() *cli.Command {
	all := serverflags.Settings()
	flags := cmdline.WithCachedNames([]cli.Flag{
		configFileFlag(),
		&cli.StringSliceFlag{Name: "unset", Usage: "a key to set back to its default"},
		&cli.BoolFlag{Name: "dry-run", Usage: "print what would change, and write nothing"},
		&cli.StringFlag{Name: "token-owner", Usage: "owner of the token's file; only root can set another user"},
	})
	for _, f := range cmdline.WithCachedNames(serverflags.Flags(all)) {
		if name := f.Names()[0]; name != "config-file" && name != "version" {
			flags = append(flags, f)
		}
	}
	return &cli.Command{
		Name:  "config",
		Usage: "write and check a configuration file",
		Subcommands: []*cli.Command{{
			Name:  "set",
			Usage: "write flags and LIMPET_ variables into a configuration file",
			Description: "Takes every flag of limpet server. Keys that you do not name stay as they are. The\n" +
				"file is only written if a member could start with the new settings. A token is written\n" +
				"into the file that token-file names, or into a file beside the configuration file.\n" +
				"Only its owner can read it. The URL of --notify-url gets such a file, too.\n" +
				"Without flags, the command checks the file:\n\n" +
				"    limpet config set --quota-backend-bytes 4294967296\n" +
				"    limpet config set --unset join\n" +
				"    limpet config set --file other.yaml",
			CustomHelpTemplate: configHelp,
			Flags:              flags,
			Action:             func(c *cli.Context) error { return setConfig(c, all) },
		}, {
			Name:        "get",
			Usage:       "print the value of a key in a configuration file",
			ArgsUsage:   "KEY",
			Description: "The command fails if the file does not have the key. A member uses the default then.",
			Flags:       []cli.Flag{configFileFlag()},
			Action:      getConfig,
		}},
	}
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
	if file := os.Getenv("LIMPET_CONFIG_FILE"); file != "" {
		return file, nil
	}
	file := connect.InstalledConfigFile
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) {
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
	in, i := doc.Find(key)
	if i < 0 {
		return fmt.Errorf("%s does not have the key %s", file, key)
	}
	_, err = fmt.Fprintln(c.App.Writer, serverflags.ValueText(in.Content[i+1], nil))
	return err
}

// configHelp is the help of limpet config set. It leaves out the two hundred flags of limpet server, which has
// its own help.
const configHelp = `limpet config set: {{.Usage}}

  limpet config set [--file FILE] [--unset KEY] [--token-owner USER] [flags of limpet server]

{{.Description}}

  --file FILE          the configuration file; default: LIMPET_CONFIG_FILE or /etc/limpet/config.yaml
  --unset KEY          a key to set back to its default; may be repeated
  --dry-run            print what would change, and write nothing
  --token-owner USER   owner of the token's file; only root can set another user
`

func setConfig(c *cli.Context, all []serverflags.Setting) error {
	file, err := configFilePath(c)
	if err != nil {
		return err
	}
	owner, err := LookUpOwner(c.String("token-owner"))
	if err != nil {
		return err
	}
	before, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("--file: %w", err)
	}
	doc, err := serverflags.ReadDocument(file, before)
	if err != nil {
		return err
	}
	if err := doc.CheckSpelling(all, c.StringSlice("unset")...); err != nil {
		return err
	}
	token, err := doc.SetFromFlags(c, all)
	if err != nil {
		return err
	}
	for _, key := range c.StringSlice("unset") {
		doc.Unset(key)
	}
	if token != "" && doc.Value("token-file") == "" {
		// Absolute, since a member may start in any folder.
		tokenFile, err := filepath.Abs(filepath.Join(filepath.Dir(file), "token"))
		if err != nil {
			return err
		}
		doc.Set("token-file", serverflags.TextNode(tokenFile))
	}
	if err := doc.Check(c.App.ErrWriter, all); err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return doc.PrintChanges(c.App.Writer, token)
	}
	if token != "" {
		// The token is written first, so that the configuration never names a file that is missing.
		if err := doc.WriteToken(token, owner); err != nil {
			return err
		}
	}
	if err := doc.WriteNotifyURL(owner); err != nil {
		return err
	}
	if err := doc.Write(c.App.Writer, before); err != nil {
		return err
	}
	WarnOfMemberSettings(c, file)
	return nil
}

// LookUpOwner returns the IDs of a user, or nil if the name is empty.
func LookUpOwner(name string) (*safefile.Owner, error) {
	if name == "" {
		return nil, nil
	}
	u, err := user.Lookup(name)
	if err != nil {
		return nil, fmt.Errorf("--token-owner: %w", err)
	}
	uid, err := strconv.Atoi(u.Uid)
	if err != nil {
		return nil, fmt.Errorf("--token-owner: %w", err)
	}
	gid, err := strconv.Atoi(u.Gid)
	return &safefile.Owner{UID: uid, GID: gid}, err
}
