package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/printer"
	"limpet/cluster"
)

// memberStatus is one endpoint in limpet status, as a row and in JSON.
type memberStatus struct {
	Endpoint  string   `json:"endpoint"`
	Error     string   `json:"error,omitempty"`
	ID        string   `json:"id,omitempty"`
	Name      string   `json:"name,omitempty"`
	Role      string   `json:"role,omitempty"`
	Version   string   `json:"etcd_version,omitempty"`
	Revision  int64    `json:"revision,omitempty"`
	Term      uint64   `json:"term,omitempty"`
	Applied   uint64   `json:"applied_index,omitempty"`
	Size      int64    `json:"db_size_bytes,omitempty"`
	InUse     int64    `json:"db_size_in_use_bytes,omitempty"`
	Quota     int64    `json:"quota_bytes,omitempty"`
	Trouble   []string `json:"trouble,omitempty"`
	TookMicro int64    `json:"took_us,omitempty"`
}

func statusCommand() *cli.Command {
	return &cli.Command{
		Name:  "status",
		Usage: "show the state of the cluster and its members",
		Flags: append(connect.ClientFlags(5*time.Second), printer.OutputFlag()),
		Action: func(c *cli.Context) error {
			if o := c.String("output"); o != "text" && o != "json" {
				return cmdline.InvalidValue("output", o, "text or json")
			}
			mc, err := connect.NewClient(c)
			if err != nil {
				return err
			}
			report, _ := connect.FetchReport(c.Context, mc)
			rows, failed := fetchAllStatus(c.Context, mc)
			if report == nil && failed == 1 && len(rows) == 1 && c.String("output") == "text" {
				why := rows[0].Error
				if !strings.Contains(why, rows[0].Endpoint) {
					why = rows[0].Endpoint + ": " + why
				}
				return errors.New(why)
			}
			k3sProblems := currentK3sProblems(c.Context)
			if err := printStatus(c.App.Writer, report, rows, c.String("output"), k3sProblems...); err != nil {
				return err
			}
			if failed > 0 {
				return fmt.Errorf("%d of %d members returned no status", failed, len(rows))
			}
			return nil
		},
	}
}

func fetchAllStatus(ctx context.Context, mc *connect.Client) (rows []memberStatus, failed int) {
	for _, ep := range mc.Endpoints {
		row, err := fetchStatus(ctx, mc, ep)
		if err != nil {
			failed++
			// The advice that Explain adds is for the other commands.
			row = memberStatus{Endpoint: ep, Error: strings.TrimSuffix(err.Error(), "; see limpet status")}
		}
		rows = append(rows, row)
	}
	return rows, failed
}

func fetchStatus(ctx context.Context, mc *connect.Client, endpoint string) (memberStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, mc.Timeout)
	defer cancel()
	client, err := mc.EtcdClient(endpoint)
	if err != nil {
		return memberStatus{}, err
	}
	defer func() { _ = client.Close() }()
	began := time.Now()
	st, err := client.Status(ctx, endpoint)
	if err != nil {
		return memberStatus{}, mc.Explain(endpoint, err)
	}
	took := time.Since(began)
	row := memberStatus{
		Endpoint: endpoint, ID: fmt.Sprintf("%x", st.Header.MemberId), Role: "follower", Version: st.Version,
		Revision: st.Header.Revision, Term: st.RaftTerm, Applied: st.RaftAppliedIndex,
		Size: st.DbSize, InUse: st.DbSizeInUse, Quota: st.DbSizeQuota,
		Trouble: st.Errors, TookMicro: took.Microseconds(),
	}
	switch {
	case st.IsLearner:
		row.Role = "learner"
	case st.Leader == st.Header.MemberId:
		row.Role = "leader"
	}
	members, err := client.MemberList(ctx, clientv3.WithSerializable()) // also works without a leader
	if err != nil {
		return row, nil // a user who may see the status may not be allowed to list members
	}
	for _, m := range members.Members {
		if m.ID == st.Header.MemberId {
			row.Name = m.Name
		}
	}
	return row, nil
}

// clusterStatus is the JSON form of limpet status.
type clusterStatus struct {
	Cluster   *cluster.Report `json:"cluster,omitempty"` // from the first endpoint that answered
	Endpoints []memberStatus  `json:"endpoints"`
	K3s       []string        `json:"k3s_problems,omitempty"` // of the k3s on this machine
}

func printStatus(w io.Writer, report *cluster.Report, rows []memberStatus, output string, k3sProblems ...string) error {
	if output == "json" {
		return printer.JSON(w, clusterStatus{report, rows, k3sProblems})
	}
	var text strings.Builder
	if err := printStatusText(&text, report, rows); err != nil {
		return err
	}
	for _, problem := range k3sProblems {
		text.WriteString(problem + "\n")
	}
	return printer.Wrapped(w, text.String())
}

func printStatusText(w io.Writer, report *cluster.Report, rows []memberStatus) error {
	if report != nil {
		if err := printReport(w, report); err != nil {
			return err
		}
	}
	t := printer.Table{{"ENDPOINT", "NAME", "ROLE", "REVISION", "DB SIZE", "IN USE", "QUOTA"}}
	for _, r := range rows {
		if r.Error != "" {
			t.Add(r.Endpoint, "-", "-", "-", "-", "-", "-")
			continue
		}
		t.Add(r.Endpoint, r.Name, r.Role, fmt.Sprint(r.Revision), printer.SizeText(r.Size), printer.SizeText(r.InUse), printer.SizeText(r.Quota))
	}
	if err := t.Print(w, 0, 1); err != nil {
		return err
	}
	for _, r := range rows {
		if r.Error != "" {
			if _, err := fmt.Fprintf(w, "%s returned no status: %s\n", r.Endpoint, r.Error); err != nil {
				return err
			}
		}
		for _, t := range r.Trouble {
			if report != nil && slices.Contains(report.Warnings, t) {
				continue // it is printed above
			}
			if _, err := fmt.Fprintf(w, "%s: %s\n", r.Endpoint, t); err != nil {
				return err
			}
		}
	}
	return nil
}
