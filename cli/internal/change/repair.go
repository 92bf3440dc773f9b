package change

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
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

// StartRepaired starts the member on its new data, and restarts k3s around that. A signal does not interrupt it.
func (n *Node) StartRepaired(ctx context.Context, w io.Writer) error {
	ctx = context.WithoutCancel(ctx)
	return n.WithoutK3s(ctx, w, func() error {
		_, _ = fmt.Fprintln(w, "starting limpet")
		return n.Service.Restart(ctx)
	})
}
