package change

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"limpet/internal/member/settings"
	"limpet/internal/shell"
)

// StopForRepair stops the member. If its data is not replaced after all, the caller must call resume, which starts the
// service if it ran before. resume does not wait, since such a member may never serve.
func (n *Node) StopForRepair(ctx context.Context, w io.Writer) (resume func() error, _ error) {
	ctx = context.WithoutCancel(ctx)
	if !n.Service.IsRunning(ctx) {
		return func() error { return nil }, nil
	}

	resume = func() error {
		_, _ = fmt.Fprintln(w, "starting limpet again")
		start := command(n.Service.Name, "start")
		if start[0] == "systemctl" {
			start = slices.Insert(start, 2, "--no-block")
		}
		_, err := Output(ctx, start...)
		return err
	}
	_, _ = fmt.Fprintln(w, "stopping limpet")
	if err := n.Service.Stop(ctx); err != nil {
		return nil, errors.Join(err, resume())
	}
	return resume, nil
}

// MembersWithLeader returns the size of the member's cluster, or 0 unless the member runs and has a leader.
func (n *Node) MembersWithLeader(ctx context.Context) int {
	r := report(ctx, n.Config.DataDir)
	if r.Leader == "" {
		return 0
	}
	return len(r.Members)
}

// StartRepaired calls StartUnlessOpened, and restarts k3s around that. A signal does not interrupt it.
func (n *Node) StartRepaired(ctx context.Context, w io.Writer, hasLostLogin bool) error {
	ctx = context.WithoutCancel(ctx)
	return n.WithoutK3s(ctx, w, func() error { return n.StartUnlessOpened(ctx, w, hasLostLogin) })
}

const staysStoppedText = `limpet stays stopped until the next boot: authentication is off in the new data, so every
client could read and change all keys. To turn it on while the client port is closed, run:
    %s
    sudo limpet etcdctl user add root
    sudo limpet etcdctl auth enable
    %s
Then add the other users; see limpet help security/users.
If authentication was never on, or to start anyway:
    sudo %s
`

// StartUnlessOpened starts the member on its new data. hasLostLogin means that authentication is off in that data, and
// may have been on before. The member then stays stopped. That is not an error, since the data was replaced as asked.
func (n *Node) StartUnlessOpened(ctx context.Context, w io.Writer, hasLostLogin bool) error {
	if !hasLostLogin {
		_, _ = fmt.Fprintln(w, "starting limpet")
		return n.Service.Restart(ctx)
	}

	n.staysStopped = true
	closing := shell.New("sudo", "limpet", "config", "set", "--file", n.Service.Config, "--restart")
	opening := closing
	for _, f := range settings.FlagsOf(&n.Config) {
		if f.Is(settings.ListenURLs) && f.Text() != "" {
			closing = closing.With("--"+f.Name, "unix:///run/"+n.Service.Name+"/"+f.Name)
			opening = opening.With("--"+f.Name, f.Text())
		}
	}
	_, _ = fmt.Fprintf(w, staysStoppedText, closing, opening, n.Service.Command("start"))
	return nil
}
