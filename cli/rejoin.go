package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/internal/change"
	"limpet/cli/internal/program"
	"limpet/cli/internal/setup"
	"limpet/cli/printer"
	"limpet/cli/serverflags"
	"limpet/cluster"
	"limpet/internal/site"
	"limpet/internal/wait"
	"limpet/server"
	"limpet/server/datadir"
)

// rejoinPatience is how long limpet member rejoin waits for a member that has not begun to join.
const rejoinPatience = time.Minute

func rejoinCommand() *cli.Command {
	return &cli.Command{
		Name:  "rejoin",
		Usage: "move this member's data aside, and join the cluster on the other machines",
		Description: "After a restore, run this command on the other members. You can also run it on one side of a\n" +
			"split brain, or on a member that was removed. The command looks for a cluster with this\n" +
			"member's token and cluster name, shows what each side has written, and asks for confirmation.\n" +
			"The member then joins as a new member, and copies all data. k3s on this node is stopped\n" +
			"meanwhile; its pods keep running.\n\n" +
			"Nothing is deleted: the old data moves to a directory old-ID-TIME in the data directory.\n" +
			"The settings, the token and the snapshots are kept.",
		Flags: []cli.Flag{
			connect.DataDirFlag(),
			&cli.StringFlag{Name: "cluster", Usage: "`ID` of the cluster to join (default: the one with a leader)"},
			&cli.StringFlag{Name: "cluster-name", EnvVars: serverflags.EnvVars("cluster-name"),
				Usage: "the member's --cluster-name; needed only if the member is stopped, " +
					"and is not installed as a service"},
			program.YesFlag(),
			printer.OutputFlag(),
		},
		Action: program.WithArguments(0, 0, func(c *cli.Context, _ []string) error { return rejoin(c) }),
	}
}

// rejoining is a run of limpet member rejoin.
type rejoining struct {
	c       *cli.Context
	cfg     server.Config
	service *change.Service // nil: the member is started by hand
	runs    bool
	target  site.Cluster
	// waitsForOthers: the target takes no member until the other members of this one's cluster have left, too.
	waitsForOthers bool
}

func rejoin(c *cli.Context) (err error) {
	r := &rejoining{c: c}
	if r.cfg, r.service, err = localMember(c); err != nil {
		return err
	}
	old, err := datadir.ReadIdentity(r.cfg.DataDir)
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%s cannot be read: run the command with sudo", r.cfg.DataDir)
	} else if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s has no member: start limpet, which joins automatically, or give --data-dir",
			r.cfg.DataDir)
	} else if err != nil {
		return err
	}
	sight, runs, err := server.LookAtSite(c.Context, r.cfg, "")
	if err != nil {
		return err
	}
	if r.target, err = chooseTarget(&sight, c.String("cluster"), runs); err != nil {
		return fmt.Errorf("%w. Nothing was changed", err)
	}
	r.runs, r.waitsForOthers = runs, !r.target.HasLeader && sight.Own.Members != ""
	text := fmt.Sprintf("This member will move its data aside and join cluster %s on %s.\n%s",
		r.target.ID, r.target.Names(), sight.Own.Compare(&r.target))
	_, _ = fmt.Fprintln(c.App.ErrWriter, strings.TrimSpace(text))
	if err := program.Confirm(c, ""); err != nil {
		return err
	}
	if r.service == nil || r.waitsForOthers {
		return r.run(old)
	}
	var stop context.CancelFunc // a signal must not leave k3s stopped
	c.Context, stop = signal.NotifyContext(c.Context, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	return change.WithoutK3s(c.Context, c.App.ErrWriter, r.cfg.DataDir, func() error { return r.run(old) })
}

// localMember returns the settings of the member that a command means, and its service if it has one.
func localMember(c *cli.Context) (cfg server.Config, service *change.Service, err error) {
	dir, err := connect.DataDir(c)
	if err != nil {
		return cfg, nil, err
	}
	if m, _ := connect.FindInstalledMember(); m != nil && m.Config.DataDir == dir {
		service = change.FindService(cmp.Or(os.Getenv("LIMPET_CONFIG_FILE"), connect.InstalledConfigFile))
		if service != nil {
			m.Config.Service.Name = service.Name
		}
		return m.Config, service, nil
	}
	cfg = server.DefaultConfig()
	cfg.DataDir, cfg.ClusterName = dir, c.String("cluster-name")
	return cfg, nil, nil
}

// chooseTarget returns the cluster with the ID wanted, or else the only one that has a leader. A member that does not
// run may join its own cluster again, since that has a leader without it.
func chooseTarget(sight *site.Sight, wanted string, runs bool) (site.Cluster, error) {
	all := slices.Clone(sight.Others)
	hasOtherLeader := slices.ContainsFunc(all, func(c site.Cluster) bool { return c.HasLeader })
	if !runs && sight.Own.HasLeader && (wanted != "" || !hasOtherLeader) {
		all = append(all, sight.Own)
	}
	var id site.ID
	if wanted != "" && id.UnmarshalText([]byte(wanted)) != nil {
		return site.Cluster{}, cmdline.InvalidValue("cluster", wanted, "the ID that limpet doctor shows")
	}
	matches := slices.DeleteFunc(slices.Clone(all), func(c site.Cluster) bool {
		mayServe := c.HasLeader || wanted != "" && c.YieldsTo != 0
		return !mayServe || wanted != "" && c.ID != id
	})
	var found string
	for _, c := range all {
		found += fmt.Sprintf("; cluster %s is on %s", c.ID, c.Names())
		if !c.HasLeader {
			found += ", without a leader"
		}
	}
	switch {
	case len(matches) == 1:
		return matches[0], nil
	case len(matches) > 1:
		return site.Cluster{}, errors.New("choose a cluster with --cluster" + found)
	case wanted != "" && id == sight.Own.ID && runs:
		return site.Cluster{}, fmt.Errorf("this member is in cluster %s already: run this on the other machines", id)
	}
	return site.Cluster{}, errors.New("found no cluster to join: it must have a leader, " +
		"and the same token and --cluster-name as this member" + found)
}

// run switches the member, whose identity is old.
func (r *rejoining) run(old datadir.Identity) error {
	ctx, restarts := context.WithoutCancel(r.c.Context), r.service != nil && !r.runs
	if restarts { // the service manager may start it again and again
		if err := r.service.Stop(ctx); err != nil {
			return err
		}
	}
	if err := server.Rejoin(ctx, r.cfg, r.runs, r.target); err != nil {
		return err
	}
	text := "start the member: it then joins cluster " + r.target.ID.String()
	switch {
	case restarts:
		if err := r.service.Restart(ctx); err != nil {
			return err
		}
	case r.waitsForOthers:
		text = "now run the command on the other members of this cluster. Then restart k3s and other clients"
	}
	hasJoined := restarts || r.runs && !r.waitsForOthers
	if hasJoined {
		if err := r.awaitJoin(old); err != nil {
			return err
		}
		text = "this member has joined cluster " + r.target.ID.String()
		if r.service == nil {
			text += "; restart clients that have used it, such as k3s"
		}
	}
	text += fmt.Sprintf("\nits old data is in %s/old-%x-*; delete it once everything works",
		r.cfg.DataDir, old.Cluster())
	return program.PrintResult(r.c, map[string]any{"cluster_id": r.target.ID, "joined": hasJoined}, "%s\n", text)
}

// awaitJoin returns when the new member has caught up. The wait has no time limit while the member has a leader.
func (r *rejoining) awaitJoin(old datadir.Identity) error {
	_, _ = fmt.Fprintln(r.c.App.ErrWriter, "joining")
	defer printer.NewProgressLine("copying the cluster's data").Clear()
	for since := time.Now(); wait.Sleep(r.c.Context.Done(), 250*time.Millisecond); {
		report, err := server.AdminOf(r.cfg.DataDir).Report(r.c.Context)
		isIn := err == nil && report.Member != old.MemberID && report.Leader != ""
		hasReported := func(m cluster.MemberReport) bool { return m.ID == report.Member && m.Name != "" }
		switch {
		case isIn && slices.ContainsFunc(report.Members, hasReported): // it does that after it has caught up
			return nil
		case isIn:
			since = time.Now()
		case time.Since(since) > rejoinPatience:
			return errors.New("the member has not joined yet: limpet doctor says why")
		}
	}
	return r.c.Context.Err()
}

func keepCommand() *cli.Command {
	return &cli.Command{
		Name:  "keep",
		Usage: "serve this member's data, even though another cluster has replaced it",
		Description: "A member stops serving when it finds that another cluster, such as a restored one, has\n" +
			"replaced its own cluster. If the other cluster is permanently lost, run this command on one\n" +
			"waiting member. If the other cluster still runs, run limpet member rejoin on that cluster's\n" +
			"members instead. Otherwise you get a split brain.\n\n" +
			"On each member of a rehearsal, this command turns the rehearsal into the real cluster.",
		Flags: []cli.Flag{
			connect.DataDirFlag(),
			program.YesFlag(),
		},
		Action: program.WithArguments(0, 0, func(c *cli.Context, _ []string) error {
			admin, _, err := setup.AskLocalMember(c)
			if err != nil {
				return err
			}
			if err := program.Confirm(c, "If the other cluster still runs, you get a split brain."); err != nil {
				return err
			}
			if err := admin.Keep(c.Context); err != nil {
				return err
			}
			_, err = fmt.Fprintln(c.App.Writer, "this member keeps its own data, "+
				"and serves clients once it has a quorum")
			return err
		}),
	}
}
