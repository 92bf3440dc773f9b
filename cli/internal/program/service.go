package program

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/systemd"
)

// PathReader sets the paths that a service reads and writes, from its configuration file below the folder root.
type PathReader func(s *systemd.Service, root string) error

// ServiceCommand returns limpet service.
func ServiceCommand(ofMember, ofWitness PathReader) *cli.Command {
	return &cli.Command{
		Name:      "service",
		Usage:     "print the files with which a service manager runs a member or a witness",
		ArgsUsage: strings.Join(systemd.Kinds(), "|"),
		Description: "Prints a unit of systemd, a script of OpenRC or procd, or the scripts that stop or uninstall\n" +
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
			file, readPaths := "config.yaml", ofMember
			if s.Witness {
				file, readPaths = "witness.env", ofWitness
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
