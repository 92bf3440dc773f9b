package cli

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/cli/cmdline"
	"limpet/cli/serverflags"
	"limpet/systemd"
)

func serviceCommand() *cli.Command {
	return &cli.Command{
		Name:      "service",
		Usage:     "print the files with which a service manager runs a member or a witness",
		ArgsUsage: strings.Join(systemd.Kinds(), "|"),
		Description: "Prints a unit of systemd, a script of OpenRC, or the scripts that stop or uninstall\n" +
			"limpet. install.sh writes these files. You can also write them yourself:\n\n" +
			"    limpet service systemd > /etc/systemd/system/limpet.service\n\n" +
			"With this unit, limpet can write only to the folders that its configuration file\n" +
			"names. If you change them and the unit comes from a package, add the new folders with:\n\n" +
			"    limpet service access > /etc/systemd/system/limpet.service.d/access.conf\n\n" +
			"With backup-include, the unit needs two more: files-unit as limpet-backup-files.service,\n" +
			"and files-timer as limpet-backup-files.timer.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "name", Usage: "name of the service", Value: "limpet"},
			&cli.StringFlag{Name: "bin", Usage: "absolute path of the program", Value: "/usr/local/bin/limpet"},
			&cli.StringFlag{Name: "config-file", Usage: "its configuration file (default: /etc/NAME/config.yaml)"},
			&cli.StringFlag{Name: "user", Usage: "user that runs the service", Value: "limpet"},
			&cli.StringFlag{Name: "systemd-dir", Usage: "folder of systemd's units", Value: "/etc/systemd/system"},
			&cli.StringFlag{Name: "root-dir", Usage: "root folder of another machine's files, from which the configuration file is read"},
			&cli.BoolFlag{Name: "witness", Usage: "the service runs a witness; its configuration file has LIMPET_WITNESS_* variables (default: /etc/NAME/witness.env)"},
		},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return fmt.Errorf("limpet service takes one argument, got %d; see limpet service --help", c.NArg())
			}
			s := systemd.Service{
				Name: c.String("name"), Bin: c.String("bin"), Config: c.String("config-file"),
				User: c.String("user"), UnitDir: c.String("systemd-dir"), Witness: c.Bool("witness"),
			}
			file, readPaths := "config.yaml", readServicePaths
			if s.Witness {
				file, readPaths = "witness.env", readWitnessServicePaths
				if !c.IsSet("name") {
					s.Name = "limpet-witness"
				}
			}
			s.Config = cmp.Or(s.Config, "/etc/"+s.Name+"/"+file)
			if err := readPaths(&s, c.String("root-dir")); err != nil {
				return err
			}
			text, err := s.File(c.Args().First())
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(c.App.Writer, text)
			return err
		},
	}
}

// writableForBackup returns the folder that the unit makes writable for a backup in place. Below /mnt and /media,
// that is the top folder: systemd looks up the path at each start, and a network mount that hangs or fails
// would keep the member from starting.
func writableForBackup(place string) string {
	for _, top := range []string{"/mnt", "/media"} {
		if strings.HasPrefix(filepath.Clean(place), top+"/") {
			return top
		}
	}
	return place
}

// readServicePaths sets the paths that the service reads and writes, from its configuration file below the
// folder root.
func readServicePaths(s *systemd.Service, root string) error {
	c, cfg, err := serverflags.ReadFile(filepath.Join(root, s.Config))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	s.Data = cmp.Or(cfg.DataDir, "/var/lib/"+s.Name) // as install.sh has it
	var writes []string
	if s.Data != "/var/lib/"+s.Name {
		writes = append(writes, s.Data)
	}
	if cfg.WALDir != "" {
		writes = append(writes, cfg.WALDir)
	}
	if cfg.Snapshots.Dir != "" {
		writes = append(writes, writableForBackup(cfg.Snapshots.Dir))
	}
	if place := cfg.Backup.Place; place != "" && !backup.IsBucket(place) {
		writes = append(writes, writableForBackup(place))
	}
	s.SendsFiles = len(cfg.Backup.Include) > 0
	for _, text := range slices.Concat(cfg.ListenClientURLs, cfg.ListenClientHTTPURLs, cfg.ListenMetricsURLs) {
		if u, err := url.Parse(text); err == nil && strings.HasPrefix(u.Scheme, "unix") {
			writes = append(writes, filepath.Dir(u.Host+u.Path))
		}
	}
	for _, file := range cmdline.SplitList(c.String("log-outputs")) {
		if filepath.IsAbs(file) {
			writes = append(writes, filepath.Dir(file))
		}
	}
	for _, dir := range writes {
		if dir != "/run/"+s.Name && !slices.Contains(s.Writes, dir) {
			s.Writes = append(s.Writes, dir)
		}
	}
	f, p := cfg.ClientTLS.Files, cfg.PeerTLS.Files
	s.Reads = []string{cfg.TokenFile, f.Cert, f.Key, f.TrustedCA, f.CRL, p.Cert, p.Key, p.CallerCert, p.CallerKey, p.TrustedCA, p.CRL,
		cfg.Snapshots.S3.SecretKeyFile, cfg.Snapshots.S3.CredentialsFile, cfg.Snapshots.S3.CAFile}
	return nil
}

// readWitnessServicePaths is readServicePaths for a witness, whose configuration file has lines NAME=value. It
// returns an error if the witness would refuse these settings.
func readWitnessServicePaths(s *systemd.Service, root string) error {
	text, err := os.ReadFile(filepath.Join(root, s.Config))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	values := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		values[name] = strings.Trim(value, `"'`)
	}
	s.Data = "/var/lib/" + s.Name
	if dir := values["LIMPET_WITNESS_DATA_DIR"]; dir != "" && dir != s.Data {
		s.Data, s.Writes = dir, []string{dir}
	}
	s.Reads = []string{values["LIMPET_WITNESS_INVITE"]}
	// install.sh checks the settings before it installs the invite.
	values["LIMPET_WITNESS_DATA_DIR"], values["LIMPET_WITNESS_INVITE"] = s.Data, ""
	return checkWitnessVariables(values)
}

// checkWitnessVariables returns an error if limpet witness would refuse these variables. It opens no port, since
// the witness may be running.
func checkWitnessVariables(values map[string]string) error {
	set := flag.NewFlagSet("witness", flag.ContinueOnError)
	for _, f := range witnessCommand("").Flags {
		if err := f.Apply(set); err != nil {
			return err
		}
		name := f.Names()[0]
		if value, ok := values[witnessVariable(name)[0]]; ok {
			if err := set.Set(name, value); err != nil {
				return fmt.Errorf("--%s is %q: %w", name, value, err)
			}
		}
	}
	c := cli.NewContext(nil, set, nil)
	if _, err := witnessConfig(c, ""); err != nil {
		return err
	}
	for _, name := range []string{"listen-peer-address", "listen-status-address"} {
		_, port, _ := net.SplitHostPort(c.String(name))
		if _, err := strconv.ParseUint(port, 10, 16); err != nil && c.String(name) != "off" {
			return cmdline.InvalidValue(name, c.String(name), "HOST:PORT, :PORT or off")
		}
	}
	log, err := openLog(c.String("log-level"), cmp.Or(c.String("log-format"), "json"), "stderr")
	if err == nil {
		log.close()
	}
	return err
}
