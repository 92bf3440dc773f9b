package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/cli/connect"
	"limpet/cli/internal/canstop"
	"limpet/cli/internal/k3s"
	"limpet/cli/printer"
	"limpet/cluster"
	"limpet/internal/finding"
	"limpet/server"
)

// memberVotes needs only fields that the reports of older releases have: it runs before an upgrade.
func memberVotes(r *cluster.Report) (v canstop.Votes) {
	// Open connections outlive a certificate. New ones fail if the certificate of either side is unusable.
	if i := slices.IndexFunc(r.Findings, finding.CertificateUnusable.Matches); i >= 0 {
		return canstop.Votes{Obstacle: strings.TrimSuffix(r.Findings[i].Text, ".")}
	}
	hasVote := false
	for _, m := range r.Members {
		if m.Role != "leader" && m.Role != "voter" && m.Role != "witness" {
			continue
		}
		v.Total++
		canWrite := m.DiskError == "" && m.StalledMs == 0
		switch {
		case m.ID == r.Member:
			hasVote = canWrite
		case !m.Answers || !canWrite:
			v.Missing = append(v.Missing, m.Name)
		case r.TestWrite == "missing" || m.TestWrite == "missing":
			v.Failed = append(v.Failed, m.Name)
		case len(r.Alarms) == 0 && m.Health != nil && slices.ContainsFunc(m.Health.Disks, cluster.DiskHealth.IsFull):
			v.Failed = append(v.Failed, m.Name) // a quorum that needs this disk raises the alarm NOSPACE
		case m.TestWrite == "":
			v.Untested = append(v.Untested, m.Name)
		}
	}
	if !hasVote {
		return canstop.Votes{}
	}
	return v
}

// hasLastAPIServer returns false for a single k3s server, since waiting would not help it.
func hasLastAPIServer(r *cluster.Report) bool {
	isLast := r.K3s != nil && r.K3s.Running == 1 && r.K3s.Servers > 1
	return isLast && k3s.Installed().IsAlive(k3s.Data{Alive: r.K3s.Addresses})
}

// testedReport makes a test write if the verdict depends on one, and if the member can.
func testedReport(ctx context.Context, admin *server.Admin) (*cluster.Report, error) {
	r, err := admin.Report(ctx)
	if err != nil || len(memberVotes(r).Verdict().Untested) == 0 {
		return r, err
	}
	tested, _ := admin.TestWrite(ctx) // without it, the verdict says what is unknown
	return cmp.Or(tested, r), nil
}

func memberCanStopCommand() *cli.Command {
	return &cli.Command{
		Name: "can-stop", Usage: "check that the cluster stays available without this machine's member",
		Description: canstop.Description + "\nA test write checks the other voters' disks. Run the command as root.\n" +
			"The command also fails if a member's certificate has expired, or if k3s has several servers\n" +
			"and runs only on this machine. install.sh and the packages do not check k3s.",
		Flags: []cli.Flag{
			connect.DataDirFlag(), printer.OutputFlag(),
			&cli.BoolFlag{Name: "ignore-k3s", Usage: "do not check k3s; use this if you only restart limpet"},
		},
		Action: func(c *cli.Context) error {
			dir, err := connect.DataDir(c)
			if err != nil {
				return err
			}
			// The admin socket needs neither certificates nor a password.
			fetch := func(ctx context.Context) (*cluster.Report, error) {
				return testedReport(ctx, server.AdminOf(dir))
			}
			return canstop.Report(c, fetch, func(r *cluster.Report) canstop.Votes {
				v := memberVotes(r)
				v.HasLastAPIServer = !c.Bool("ignore-k3s") && hasLastAPIServer(r)
				v.IsCountingK3s = !c.Bool("ignore-k3s") && r.IsCountingK3s && k3s.Installed().HasServer()
				return v
			})
		},
	}
}
