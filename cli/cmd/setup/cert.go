package setup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"limpet/certs/trust"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/printer"
	"limpet/internal/safefile"
	"limpet/server/datadir"
)

// certMode is the mode of files with certificates, which are not secret. Keys get the mode of package safefile,
// 0600.
const certMode = 0o644

// CertCommand returns limpet cert.
func CertCommand() *cli.Command {
	return &cli.Command{
		Name:  "cert",
		Usage: "issue client and server certificates from the cluster's CA",
		Description: "The cluster's certificate authority (CA) is derived from its token, so every member's data\n" +
			"directory contains the CA. A member with --auto-tls uses a certificate from this CA. With\n" +
			"--client-cert-auth, the member accepts clients that have a certificate from this CA.",
		Subcommands: []*cli.Command{
			cmdline.Declare(cmdline.Harmless, &cli.Command{
				Name: "ca", Usage: "print the CA certificate",
				Flags: []cli.Flag{connect.DataDirFlag(), browserFlag()},
				Action: func(c *cli.Context) error {
					token, err := storedAuthority(c)
					if err != nil {
						return err
					}
					ca, err := token.Issuer(c.Bool("browser")).CAPEM()
					if err != nil {
						return err
					}
					_, err = c.App.Writer.Write(ca)
					return err
				},
			}),
			cmdline.Declare(cmdline.Harmless,
				issueCommand("client", "write a client certificate and its key; with "+
					"authentication, --cn is the user", trust.Issuer.IssueClient)),
			cmdline.Declare(cmdline.Harmless|cmdline.Unchecked,
				issueCommand("server", "write a server certificate and its key, valid for the names in --cn and --san",
					func(i trust.Issuer, cn string, names []string) ([]byte, []byte, error) {
						return i.IssueServer(cn, append(names, cn))
					})),
		},
	}
}

func browserFlag() cli.Flag {
	return &cli.BoolFlag{Name: "browser", Usage: "use the CA for browsers that open the console"}
}

func forceFlag() cli.Flag {
	return &cli.BoolFlag{Name: "force", Usage: "replace existing files"}
}

// stdoutName is the value of --out that means standard output. It is there because files are hard to copy out
// of a container without a shell.
const stdoutName = "-"

// issueCommand returns the subcommand that writes PREFIX.crt and PREFIX.key, or prints both.
func issueCommand(name, usage string, issue func(trust.Issuer, string, []string) (cert, key []byte, err error)) *cli.Command {
	return &cli.Command{
		Name: name, Usage: usage,
		Description: "If the files exist, the command keeps them, provided that the key fits, and the certificate\n" +
			"has these names and comes from the current CA. Otherwise it fails, unless you add --force.",
		Flags: []cli.Flag{
			connect.DataDirFlag(),
			&cli.StringFlag{Name: "cn", Usage: "common name", Required: true},
			&cli.StringSliceFlag{Name: "san", Usage: "host name or address; may be repeated, or comma-separated"},
			&cli.StringFlag{Name: "out", Usage: "write the files PREFIX.crt and PREFIX.key; with -, " +
				"print the certificate and its key instead", Required: true},
			browserFlag(),
			forceFlag(),
		},
		Action: func(c *cli.Context) error {
			token, err := storedAuthority(c)
			if err != nil {
				return err
			}
			issuer := token.Issuer(c.Bool("browser"))
			cert, key, err := issue(issuer, c.String("cn"), c.StringSlice("san"))
			if err != nil {
				return err
			}
			prefix := c.String("out")
			if prefix == stdoutName {
				_, err = printer.Private(c.App.Writer).Write(append(cert, key...))
				return err
			}

			ca, err := issuer.CAPEM()
			if err != nil {
				return err
			}
			isKept, err := issued{cert, key, ca}.write(prefix, c.Bool("force"))
			if isKept {
				_, err = fmt.Fprintf(c.App.Writer,
					"kept %s.crt and %[1]s.key, which are valid; --force replaces them\n", printer.Printable(prefix))
			}
			return err
		},
	}
}

// CheckWritable returns an error if the file exists, unless force is set, or if its folder cannot be read.
func CheckWritable(file string, force bool) error {
	switch _, err := os.Lstat(file); {
	case force, errors.Is(err, os.ErrNotExist):
	case err != nil:
		return fmt.Errorf("%s cannot be checked: %w", file, safefile.WithoutPath(err))
	default:
		return fmt.Errorf("%s exists: choose another name, or replace it with --force", file)
	}
	if _, err := os.Stat(filepath.Dir(file)); err != nil {
		return fmt.Errorf("cannot write to the directory of %s: %w", file, err)
	}
	return nil
}

// writePublicFile writes a file that all users may read.
func writePublicFile(file string, data []byte) error {
	return errors.Join(safefile.Write(file, data), os.Chmod(file, certMode))
}

// storedAuthority returns the authority in the data directory that the flags name.
func storedAuthority(c *cli.Context) (trust.Token, error) {
	dir, err := connect.DataDir(c)
	if err != nil {
		return trust.Token{}, err
	}

	token, err := datadir.StoredAuthority(dir)
	if errors.Is(err, os.ErrPermission) {
		err = fmt.Errorf("only root and the member's user can read the CA; run the command with sudo: %w", err)
	}
	return token, err
}
