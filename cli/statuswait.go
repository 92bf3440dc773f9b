package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/printer"
	"limpet/cluster/report"
	"limpet/internal/wait"
	"limpet/server/admin"
	"limpet/server/datadir"
)

// waitInterval is the pause between two checks of limpet status --wait.
const waitInterval = 500 * time.Millisecond

// readiness is the result of one check of limpet status --wait.
type readiness struct {
	report  *report.Report // nil if no member has answered
	missing []string       // empty if the cluster is ready
}

// awaitCluster is the action of limpet status --wait. It checks at least once.
func awaitCluster(c *cli.Context) error {
	limit := c.Duration("wait")
	if limit < 0 {
		return cmdline.InvalidValue("wait", limit.String(), "a duration such as 2m")
	}
	dir, err := localDataDir(c)
	if err != nil {
		return err
	}

	last, err := pollReadiness(c, dir, limit)
	if err != nil {
		return err
	}

	if err := last.print(c); err != nil {
		return err
	}
	if len(last.missing) > 0 {
		return fmt.Errorf("the cluster is not ready after %v: %s", limit,
			printer.Sentences(strings.Join(last.missing, " ")))
	}
	return nil
}

// localDataDir returns the data directory of the command's target, or "" if the target is an address. For an address,
// it refuses invalid flags, which no wait would fix.
func localDataDir(c *cli.Context) (string, error) {
	dir := c.String("data-dir")
	switch {
	case cmdline.IsOnCommandLine(c, "endpoints"), c.IsSet("endpoints") && dir == "":
		_, err := connect.NewClient(c)
		return "", err
	case dir != "":
		return dir, nil
	}

	m, err := connect.FindLocalMember()
	if m == nil {
		return "", err
	}
	return m.Config.DataDir, nil
}

// pollReadiness returns the first result in which nothing is missing, or else the last one within limit.
func pollReadiness(c *cli.Context, dir string, limit time.Duration) (last readiness, _ error) {
	progress := printer.NewProgressLine("waiting")
	defer progress.Clear()
	end := time.Now().Add(limit)
	ctx, cancel := context.WithDeadline(c.Context, end.Add(c.Duration("timeout"))) // the last check may finish
	defer cancel()

	for {
		r, err := askForReport(ctx, c, dir)
		switch {
		case errors.Is(err, connect.ErrNeedsLogin):
			return last, fmt.Errorf("%w. On a node, sudo is enough", err)
		case err == nil:
			last = readiness{r, r.Missing()}
		case ctx.Err() == nil || last.missing == nil: // else the check before says more
			last = readiness{missing: []string{"No member has answered: " + err.Error() + "."}}
		}
		if len(last.missing) == 0 || !time.Now().Before(end) {
			return last, nil
		}

		progress.Show(last.missing[0])
		if !wait.Sleep(ctx.Done(), min(waitInterval, time.Until(end))) {
			return last, nil
		}
	}
}

// askForReport prefers the admin socket in dir, which needs neither a password nor a certificate.
func askForReport(ctx context.Context, c *cli.Context, dir string) (*report.Report, error) {
	if dir == "" {
		return askClientPorts(ctx, c)
	}

	member := admin.Of(dir)
	r, socketErr := withTestWrite(ctx, member.Report, member.TestWrite)
	if socketErr == nil {
		return r, nil
	}

	// This user may lack the rights for the socket, or the file system may have no sockets.
	r, err := askClientPorts(ctx, c)
	if errors.Is(socketErr, os.ErrPermission) {
		return r, err
	}
	id, idErr := datadir.ReadIdentity(dir)
	if err != nil || idErr != nil || id.MemberID != r.Member { // another member may have the port
		return nil, socketErr
	}
	return r, nil
}

// askClientPorts returns the report of the first endpoint that has a leader, or else of the last one that answers.
func askClientPorts(ctx context.Context, c *cli.Context) (last *report.Report, _ error) {
	mc, err := connect.NewClient(c)
	if err != nil {
		return nil, err
	}
	adviseOnSilence(c, mc)

	var errs []error
	for _, endpoint := range mc.Endpoints {
		one := *mc
		one.Endpoints = []string{endpoint}
		fetch := func(ctx context.Context) (*report.Report, error) { return connect.FetchReport(ctx, &one) }
		r, err := withTestWrite(ctx, fetch, one.TestWrite)
		switch {
		case err != nil:
			errs = append(errs, connect.ExplainHTTPError(err))
		case r.Leader != "":
			return r, nil
		default:
			last = r
		}
	}
	if last == nil {
		return nil, connect.ExplainVariables(c, errors.Join(errs...))
	}
	return last, nil
}

// withTestWrite returns the report of fetch if something is missing in it, and else that of test. So a long wait does
// not wear the disks.
func withTestWrite(
	ctx context.Context, fetch, test func(context.Context) (*report.Report, error),
) (*report.Report, error) {
	r, err := fetch(ctx)
	if err != nil || len(r.Missing()) > 0 {
		return r, err
	}

	if r, err = test(ctx); err != nil {
		return nil, fmt.Errorf("test a write: %w", err)
	}
	return r, nil
}

func (r readiness) print(c *cli.Context) error {
	if c.String("output") == "json" {
		missing := append([]string{}, r.missing...) // an empty list is printed, too
		status := clusterStatus{Cluster: r.report, Endpoints: []memberStatus{}, Missing: missing}
		return printer.JSON(c.App.Writer, status)
	}
	if r.report == nil {
		return nil
	}
	return printStatus(c.App.Writer, r.report, nil, "text")
}
