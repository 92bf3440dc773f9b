package cli

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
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
		Usage:     "print the files with which a service manager runs a member",
		ArgsUsage: strings.Join(systemd.Kinds(), "|"),
		Description: "Prints a unit of systemd, a script of OpenRC, or the scripts that stop or uninstall\n" +
			"limpet. install.sh writes these files. You can also write them yourself:\n\n" +
			"    limpet service systemd > /etc/systemd/system/limpet.service\n\n" +
			"With this unit, limpet can write only to the folders that its configuration file\n" +
			"names. If you change them and the unit comes from a package, add the new folders with:\n\n" +
			"    limpet service access > /etc/systemd/system/limpet.service.d/access.conf\n\n" +
			"With backup-include, the unit needs two more: files-unit as limpet-backup-files.service,\n" +
			"and files-timer as limpet-backup-files.timer.",
		OnUsageError: cmdline.OnUsageError,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "name", Usage: "name of the service", Value: "limpet"},
			&cli.StringFlag{Name: "bin", Usage: "absolute path of the program", Value: "/usr/local/bin/limpet"},
			&cli.StringFlag{Name: "config-file", Usage: "its configuration file (default: /etc/NAME/config.yaml)"},
			&cli.StringFlag{Name: "user", Usage: "user that runs the service", Value: "limpet"},
			&cli.StringFlag{Name: "systemd-dir", Usage: "folder of systemd's units", Value: "/etc/systemd/system"},
			&cli.StringFlag{Name: "root-dir", Usage: "root folder of another machine's files, from which the configuration file is read"},
		},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return fmt.Errorf("limpet service takes one argument, got %d; see limpet service --help", c.NArg())
			}
			s := systemd.Service{
				Name: c.String("name"), Bin: c.String("bin"), Config: c.String("config-file"),
				User: c.String("user"), UnitDir: c.String("systemd-dir"),
			}
			if s.Config == "" {
				s.Config = "/etc/" + s.Name + "/config.yaml"
			}
			if err := readServicePaths(&s, c.String("root-dir")); err != nil {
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
	s.Data = cfg.DataDir
	if s.Data == "" {
		s.Data = "/var/lib/" + s.Name // as install.sh has it
	}
	var writes []string
	if s.Data != "/var/lib/"+s.Name {
		writes = append(writes, s.Data)
	}
	if cfg.WALDir != "" {
		writes = append(writes, cfg.WALDir)
	}
	if cfg.Snapshots.Dir != "" {
		writes = append(writes, cfg.Snapshots.Dir)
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
		cfg.Snapshots.S3.SecretKeyFile, cfg.Snapshots.S3.CAFile}
	return nil
}
