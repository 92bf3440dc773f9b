package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"limpet/certs/trust"
	"limpet/cli/change"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/k3s"
	"limpet/cli/printer"
	"limpet/internal/safefile"
	"limpet/server/datadir"
)

const k3sCertsFolder = "/etc/rancher/k3s"

// K3sCommand returns limpet k3s-config.
func K3sCommand() *cli.Command {
	return cmdline.Declare(cmdline.Harmless, &cli.Command{
		Name:  "k3s-config",
		Usage: "generate the k3s settings for using limpet, and the certificates for TLS",
		Description: "Prints lines for /etc/rancher/k3s/config.yaml. With --out, it writes them to a file,\n" +
			"such as /etc/rancher/k3s/config.yaml.d/limpet.yaml. If k3s has data that limpet lacks,\n" +
			"only --force writes there. limpet k3s setup also migrates data and enables mutual TLS.\n\n" +
			"For a TLS endpoint, it writes three files into the --certs directory, even\n" +
			"without --out: limpet-ca.crt, limpet-client.crt and limpet-client.key. It does not write these\n" +
			"files if --datastore-cafile, --datastore-certfile or --datastore-keyfile name other files.\n" +
			"A second run keeps a valid certificate, and needs --force only to change something.\n\n" +
			"    limpet k3s-config --endpoint https://127.0.0.1:2379 --data-dir /var/lib/limpet\n" +
			"    limpet k3s-config --endpoint unix:///run/limpet.sock\n\n" +
			"--single-server turns off the leader elections, which cause most writes of an idle k3s.\n" +
			"If the local k3s reads the --out file, the command also adds three variables to\n" +
			"/etc/default/k3s (OpenRC: /etc/conf.d/k3s). Before you add a second k3s server, run\n" +
			"the command again without the flag, and restart k3s. k3s agents do not count as servers.\n\n" +
			"The command warns if k3s could not use the installed member with these settings, and if\n" +
			"the local k3s may be too old for a Unix socket.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "endpoint", Usage: "comma-separated http, https, unix or unixs URLs; " +
				"an installed member's replaces the default", Value: "http://127.0.0.1:2379"},
			connect.DataDirFlag(),
			&cli.StringFlag{Name: "certs", Usage: "directory for the certificate files", Value: k3sCertsFolder},
			&cli.StringFlag{Name: "cn", Usage: "common name of the certificate; if authentication is enabled, this is the user", Value: "k3s"},
			&cli.StringFlag{Name: "datastore-cafile", Usage: "file with the CA certificates that verify the members"},
			&cli.StringFlag{Name: "datastore-certfile", Usage: "client certificate for k3s"},
			&cli.StringFlag{Name: "datastore-keyfile", Usage: "private key for --datastore-certfile"},
			&cli.BoolFlag{Name: "single-server", Usage: "k3s has only one server: turn off its leader elections"},
			&cli.StringFlag{Name: "out", Usage: "write to this file instead of standard output"},
			forceFlag(),
		},
		Action: func(c *cli.Context) error {
			snippet, err := makeK3sDatastore(c)
			if err != nil {
				return err
			}
			if err := checkK3sKeepsData(c, snippet); err != nil {
				return err
			}
			warnOfK3sVersion(c.Context, c.App.ErrWriter, snippet.Endpoint)
			if err := writeK3sConfig(c, snippet, c.String("out"), c.Bool("single-server")); err != nil {
				return err
			}
			warnOfK3sSettings(c, snippet)
			return nil
		},
	})
}

// WriteK3sSettings makes the local k3s use the installed member, as limpet k3s-config --force does. The caller must
// have checked that the member has the k3s data. The names of new certificates are printed to details.
func WriteK3sSettings(c *cli.Context, details io.Writer, single bool) error {
	m, err := connect.FindInstalledMember()
	if m == nil {
		return cmp.Or(err, errors.New("limpet is not installed"))
	}
	s := &k3sDatastore{Endpoint: m.Endpoint}
	warnOfK3sVersion(c.Context, c.App.ErrWriter, s.Endpoint)
	if connect.UsesTLS(s.Endpoint) {
		token, err := datadir.StoredAuthority(m.Config.DataDir)
		if err != nil {
			return err
		}
		if err := s.nameCertificates(k3sCertsFolder); err != nil {
			return err
		}
		if err := s.issueCertificates(details, token, "k3s", true); err != nil {
			return err
		}
	}
	if err := makeK3sFolder(k3s.OwnFile()); err != nil {
		return err
	}
	return writeK3sConfig(c, s, k3s.OwnFile(), single)
}

// BeforeUninstallCommand returns the hidden command with which the uninstaller removes the long election lease of
// --single-server. It would delay each failover of a later k3s on this machine.
func BeforeUninstallCommand() *cli.Command {
	return &cli.Command{Name: "before-uninstall", Hidden: true, Action: func(c *cli.Context) error {
		warnings, err := k3s.SetLeaseVariables(false)
		printK3sProblems(c.App.ErrWriter, warnings)
		return err
	}}
}

// checkK3sKeepsData refuses settings that would lead the k3s on this machine from its data to an empty store. It only
// warns with --force, and if k3s does not read the output.
func checkK3sKeepsData(c *cli.Context, snippet *k3sDatastore) error {
	err := k3s.Installed().CheckService()
	if old := k3s.Installed().Source(k3s.Member{Config: memberConfig(change.InstalledFile())}); old.Kind != "" {
		err = fmt.Errorf("k3s has its data in %v, and would start empty with these settings; migrate the "+
			"data with limpet k3s setup", old)
	}
	if err == nil {
		return nil
	}
	if has, _ := snippet.settings().HasObjects(c.Context); has {
		return nil
	}
	if !c.Bool("force") && k3s.ReadsFile(c.String("out")) {
		return fmt.Errorf("%w, or add --force", err)
	}
	printK3sProblems(c.App.ErrWriter, []string{err.Error()})
	return nil
}

// writeK3sConfig prints or writes the settings. If they are for the k3s on this machine, it also makes the environment
// of k3s agree with --single-server.
func writeK3sConfig(c *cli.Context, snippet *k3sDatastore, out string, single bool) error {
	text, err := snippet.text(single)
	if err != nil {
		return err
	}
	before := k3s.Installed()
	if single {
		warnings, err := snippet.settings().CheckSingleServer(c.Context)
		if err != nil {
			return err
		}
		printK3sProblems(c.App.ErrWriter, warnings)
	}
	if out != "" {
		err = writePublicFile(out, text) // kubectl reads it, and it has no secret
	} else {
		_, err = c.App.Writer.Write(text)
	}
	if err != nil {
		return err
	}
	after := k3s.Installed()
	if !after.HasFile(out) {
		printK3sProblems(c.App.ErrWriter, k3s.LeaseAdvice(single))
		return nil
	}
	if before.SingleServer() && !after.SingleServer() && !single {
		_, _ = fmt.Fprintln(c.App.ErrWriter, "without --single-server, k3s has leader elections after its next restart")
	}
	warnings, err := k3s.SetLeaseVariables(single)
	printK3sProblems(c.App.ErrWriter, append(warnings, after.ElectionWarnings(single)...))
	return err
}

// k3sDatastore has the keys of k3s's configuration, which are the names of its flags.
type k3sDatastore struct {
	Endpoint string `yaml:"datastore-endpoint"`
	CA       string `yaml:"datastore-cafile,omitempty"`
	Cert     string `yaml:"datastore-certfile,omitempty"`
	Key      string `yaml:"datastore-keyfile,omitempty"`
}

// text returns the lines for the configuration file of k3s.
func (s *k3sDatastore) text(single bool) ([]byte, error) {
	text, err := yaml.Marshal(s)
	if single {
		text = append(text, k3s.SingleServerYAML()...)
	}
	return text, err
}

func (s *k3sDatastore) settings() k3s.Datastore {
	return k3s.Installed().At(s.Endpoint, s.CA, s.Cert, s.Key)
}

// makeK3sDatastore returns the keys for k3s. If k3s needs certificates and no flag names them, it writes new
// ones. It checks all flags before it writes anything.
func makeK3sDatastore(c *cli.Context) (*k3sDatastore, error) {
	endpoints := cmdline.SplitList(c.String("endpoint"))
	if !c.IsSet("endpoint") {
		m, err := connect.FindInstalledMember()
		if err != nil {
			return nil, err
		}
		if m != nil && m.Endpoint != "" {
			endpoints = []string{m.Endpoint}
		}
	}
	if len(endpoints) == 0 {
		return nil, errors.New("--endpoint is empty; give a client URL such as https://127.0.0.1:2379")
	}
	secure, err := checkScheme(endpoints)
	if err != nil {
		return nil, err
	}
	s := &k3sDatastore{Endpoint: strings.Join(endpoints, ","), CA: c.String("datastore-cafile"), Cert: c.String("datastore-certfile"), Key: c.String("datastore-keyfile")}
	switch named := s.CA + s.Cert + s.Key; {
	case (s.Cert == "") != (s.Key == ""):
		return nil, errors.New("--datastore-certfile and --datastore-keyfile must be given together")
	case named != "" && !secure:
		return nil, fmt.Errorf("--endpoint %s does not use TLS, but certificate flags are set; write https", s.Endpoint)
	case named != "" || !secure:
		return s, prepareK3sOut(c, s)
	}

	if err := s.nameCertificates(c.String("certs")); err != nil {
		return nil, err
	}
	if err := prepareK3sOut(c, s); err != nil {
		return nil, err
	}
	token, err := storedAuthority(c)
	if err != nil {
		return nil, err
	}
	return s, s.issueCertificates(c.App.ErrWriter, token, c.String("cn"), c.Bool("force"))
}

// prepareK3sOut creates the folder of --out. Without --force, it refuses a file that has other settings than s.
func prepareK3sOut(c *cli.Context, s *k3sDatastore) error {
	out := c.String("out")
	if out == "" {
		return nil
	}

	text, err := s.text(c.Bool("single-server"))
	if err != nil {
		return err
	}
	if err := makeK3sFolder(out); err != nil {
		return err
	}
	return checkReplaceable(out, text, c.Bool("force"))
}

// makeK3sFolder creates the folder of a file in config.yaml.d, which neither k3s nor its installer creates.
func makeK3sFolder(file string) error {
	folder := filepath.Dir(file)
	if filepath.Base(folder) != "config.yaml.d" && file != k3s.OwnFile() {
		return nil
	}
	return safefile.MakeDirs(folder, 0o755)
}

// checkScheme reports whether the endpoints use TLS. All must have the same scheme: k3s treats them like the
// first one, and selects the driver by the scheme.
func checkScheme(endpoints []string) (secure bool, err error) {
	first, _, _ := strings.Cut(endpoints[0], "://")
	for _, e := range endpoints {
		scheme, rest, ok := strings.Cut(e, "://")
		switch {
		case !ok || rest == "":
			return false, fmt.Errorf("--endpoint has %q, want a URL such as https://127.0.0.1:2379 or unix:///run/limpet.sock", e)
		case scheme != "http" && scheme != "https" && scheme != "unix" && scheme != "unixs":
			return false, fmt.Errorf("--endpoint has %q: the scheme must be http, https, unix or unixs", e)
		case scheme != first:
			return false, fmt.Errorf("--endpoint has %q and %q: k3s needs the same scheme in all endpoints",
				e, endpoints[0])
		}
	}
	return first == "https" || first == "unixs", nil
}

// nameCertificates names the files in folder that issueCertificates writes.
func (s *k3sDatastore) nameCertificates(folder string) error {
	folder, err := filepath.Abs(folder)
	prefix := filepath.Join(folder, "limpet-client")
	s.CA, s.Cert, s.Key = filepath.Join(folder, "limpet-ca.crt"), prefix+".crt", prefix+".key"
	return err
}

// issueCertificates writes a client's certificate and that of the authority for k3s. Without force, it keeps a valid
// certificate.
func (s *k3sDatastore) issueCertificates(w io.Writer, token trust.Token, name string, force bool) error {
	folder := filepath.Dir(s.CA)
	if err := safefile.MakeDirs(folder, 0o755); err != nil {
		return err
	}
	ca, err := token.Issuer(false).CAPEM()
	if err != nil {
		return err
	}
	if err := checkReplaceable(s.CA, ca, force); err != nil {
		return err
	}

	cert, key, err := token.Issuer(false).IssueClient(name, nil)
	if err != nil {
		return err
	}
	isKept, err := issued{cert, key, ca}.write(strings.TrimSuffix(s.Cert, ".crt"), force)
	if err != nil {
		return err
	}
	if err := writePublicFile(s.CA, ca); err != nil {
		return err
	}

	text := "wrote limpet-ca.crt, limpet-client.crt and limpet-client.key to "
	if isKept {
		text = "kept the valid certificate in "
	}
	_, _ = fmt.Fprintln(w, text+printer.Printable(folder))
	return nil
}
