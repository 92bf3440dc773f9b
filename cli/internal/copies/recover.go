package copies

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"limpet/cli/internal/logging"
	"limpet/cli/internal/program"
	"limpet/cli/printer"
	"limpet/cli/serverflags"
	"limpet/internal/shell"
	"limpet/server"
)

// RecoverCommand returns limpet recover.
func RecoverCommand(version string) *cli.Command {
	return &cli.Command{
		Name:  "recover",
		Usage: "after a permanent loss of quorum: form a new cluster from one surviving member",
		Description: "Use this if half of the voters or more have died, but this node has its data. If no node has\n" +
			"data, use limpet restore. If the cluster works, only replace the node: limpet help failed-node.\n\n" +
			"Run the command on a stopped member while the other surviving members run. It compares their\n" +
			"data, and names the member with the newest data. If you run it on that member, it creates a\n" +
			"new single-member cluster with all of that member's data. The cluster gets a new ID and higher\n" +
			"revisions, so that clients notice the change. Then start the member as before.\n\n" +
			"Members with the token join the new cluster automatically, and keep their old data in a\n" +
			"separate directory. Add other members with limpet member add, and start them without data.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data-dir", Usage: "data directory of the stopped member", EnvVars: serverflags.EnvVars("data-dir"), Required: true},
			&cli.StringFlag{Name: "token", Usage: "the cluster's secret", EnvVars: serverflags.EnvVars("token")},
			&cli.StringFlag{Name: "token-file", Usage: "file that holds the token", EnvVars: serverflags.EnvVars("token-file")},
			&cli.StringFlag{Name: "peer-cert-file", Usage: "certificate of this member, if members have their own certificates", EnvVars: serverflags.EnvVars("peer-cert-file")},
			&cli.StringFlag{Name: "peer-key-file", Usage: "key of --peer-cert-file", EnvVars: serverflags.EnvVars("peer-key-file")},
			&cli.StringFlag{Name: "peer-trusted-ca-file", Usage: "PEM file with the CA certificates that " +
				"verify the members",
				EnvVars: serverflags.EnvVars("peer-trusted-ca-file")},
			&cli.BoolFlag{Name: "peer-auto-tls", Usage: "members were started with --peer-auto-tls, and have no token", EnvVars: serverflags.EnvVars("peer-auto-tls")},
			&cli.BoolFlag{Name: "dry-run", Usage: "only compare the surviving members, and change nothing"},
			&cli.BoolFlag{Name: "here", Usage: "recover this member even if another one has newer data"},
			&cli.BoolFlag{Name: "yes-i-lost-quorum", Usage: "do not ask"},
			printer.OutputFlag(),
		},
		Action: func(c *cli.Context) error {
			cfg := server.DefaultConfig()
			cfg.DataDir, cfg.Token, cfg.TokenFile, cfg.Version = c.String("data-dir"), c.String("token"), c.String("token-file"), version
			cfg.PeerTLS.Cert, cfg.PeerTLS.Key, cfg.PeerTLS.TrustedCA = c.String("peer-cert-file"), c.String("peer-key-file"), c.String("peer-trusted-ca-file")
			cfg.PeerAutoTLS = c.Bool("peer-auto-tls")
			log, err := logging.Open("error", "text", "stderr")
			if err != nil {
				return err
			}
			defer log.Close()
			r, err := server.OpenRecovery(cfg, log.Logger)
			if err != nil {
				return err
			}
			return errors.Join(recoverMember(c, r), r.Close())
		},
	}
}

func recoverMember(c *cli.Context, r *server.Recovery) error {
	survey, err := r.Survey(c.Context)
	if err != nil {
		return err
	}
	if err := printSurvey(c.App.Writer, survey, c.String("output")); err != nil {
		return err
	}
	best := survey.Best()
	for _, m := range survey.Members {
		if m.Leader {
			return fmt.Errorf("member %s, %s, has a leader, so the cluster has a quorum: just start this member", m.ID, m.Name)
		}
	}
	switch {
	case survey.Quorum() && !r.Unfinished(): // A second recovery is refused, too, since members that have not joined the first new cluster would be left behind.
		return errors.New("this member and the reachable ones form a quorum, so nothing is lost: " +
			"just start this member. If it finds no leader, limpet doctor says what to do")
	case c.Bool("dry-run"):
		return nil
	case !best.Here && !c.Bool("here"):
		return fmt.Errorf("member %s, %s, has newer data than this one: recover that member, "+
			"or give --here to discard that member's newer writes", best.ID, best.Name)
	case !c.Bool("yes-i-lost-quorum") && !program.Agrees(c,
		"The members that do not answer must never run again with their data.\nWrites that only those members had "+
			"will be lost. Type yes to form a new cluster from this member: "):
		return errors.New("nothing was changed")
	}
	r.Earlier.Members = installedMembers(c)
	id, rev, err := r.Run()
	if err != nil {
		return err
	}
	printRevisionNotes(c.App.Writer, r.Notes, r.Warnings)
	_, err = fmt.Fprintf(c.App.Writer, "this member is now the only one of cluster %s, at revision %d; start it as before\n%s",
		id, rev, restartClientsText)
	return err
}

func printSurvey(w io.Writer, s *server.Survey, output string) error {
	if output == "json" {
		return printer.JSON(w, s)
	}
	best := s.Best()
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintf(tw, "cluster %s\nMEMBER\tID\tLAST TERM\tLAST INDEX\t\n", s.Cluster)
	for _, m := range s.Members {
		m.Name, m.Address = shell.Filter(m.Name), shell.Filter(m.Address)
		var notes []string
		if m.Here {
			notes = append(notes, "this member")
		}
		if m.ID == best.ID {
			notes = append(notes, "newest data")
		}
		if m.Witness {
			notes = append(notes, "witness")
		}
		if m.TooFarAhead {
			notes = append(notes, "no longer has the entries that the others lack")
		}
		if !m.Answers {
			_, _ = fmt.Fprintf(tw, "%s\t%s\t-\t-\tdoes not answer at %s\n", m.Name, m.ID, m.Address)
			continue
		}
		_, _ = fmt.Fprintf(tw, "%s\t%s\t%d\t%d\t%s\n", m.Name, m.ID, m.Term, m.Index, strings.Join(notes, ", "))
	}
	if slices.ContainsFunc(s.Members, func(m server.Survivor) bool { return m.Witness && !m.Answers }) {
		_, _ = fmt.Fprintln(tw, "The witness is unreachable, but may have writes that a recovery would delete.\n"+
			"If it still runs, first start this member: it fetches those writes. If it cannot, limpet status says why.")
	}
	return tw.Flush()
}
