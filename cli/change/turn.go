package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"limpet/cli/canstop"
	"limpet/cli/connect"
	"limpet/cluster/report"
	"limpet/cluster/turn"
	"limpet/raftfsm/txn"
	"limpet/server/admin"
)

// Voter implements canstop.Voter for the member in Dir. File is its configuration file, which may be missing.
type Voter struct {
	Dir, File string

	isPrevious bool // the member runs v0.11.0
}

// CanStopInTurn is CanStop after the wait for a turn. If the member can stop, it has the turn.
func (v *Voter) CanStopInTurn(ctx context.Context, out io.Writer) (canstop.Verdict, error) {
	decide := func() (canstop.Verdict, error) { return CanStop(ctx, v.Dir, MemberVotes) }
	return canstop.DecideInTurn(ctx, v, canstop.RestartLimit, out, decide)
}

// report waits as long as CanStop does: a member that is only slow must not stop without a turn.
func (v *Voter) report(ctx context.Context) *report.Report {
	r, _ := admin.Of(v.Dir).Report(ctx)
	return cmp.Or(r, new(report.Report))
}

// Votes implements canstop.Voter.
func (v *Voter) Votes(ctx context.Context) canstop.Votes { return MemberVotes(v.report(ctx)) }

// TryTurn implements canstop.Voter.
func (v *Voter) TryTurn(ctx context.Context, limit time.Duration) (holder string, _ error) {
	holder, err := admin.Of(v.Dir).TryTurn(ctx, limit)
	v.isPrevious = errors.Is(err, admin.ErrUnknownRequest)
	if !v.isPrevious {
		return holder, err
	}

	err = v.atClientPort(ctx, func(ctx context.Context, leases portLeases, members []*txn.Member) (err error) {
		holder, err = turn.Try(ctx, leases, members, leases.member, limit)
		return err
	})
	return holder, err
}

// EndTurn implements canstop.Voter.
func (v *Voter) EndTurn(ctx context.Context) {
	if err := admin.Of(v.Dir).EndTurn(ctx); errors.Is(err, admin.ErrUnknownRequest) {
		_ = v.atClientPort(ctx, func(ctx context.Context, leases portLeases, _ []*txn.Member) error {
			return turn.End(ctx, leases, leases.member)
		})
	}
}

// Before implements canstop.Voter. Members go in the order of their IDs.
func (v *Voter) Before(ctx context.Context) (names []string) {
	r := v.report(ctx)
	own := slices.IndexFunc(r.Members, func(m report.MemberReport) bool { return m.ID == r.Member })
	if !v.isPrevious || own < 0 {
		return nil
	}

	for _, m := range r.Members {
		isUpgraded := m.Answers && m.Version != r.Members[own].Version
		votes := m.Role == "leader" || m.Role == "voter"
		if votes && m.ID < r.Member && !isUpgraded {
			names = append(names, m.Name)
		}
	}
	return names
}

// atClientPort calls do with the leases of a member of v0.11.0, whose admin socket knows no turns.
func (v *Voter) atClientPort(ctx context.Context, do func(context.Context, portLeases, []*txn.Member) error) error {
	r := v.report(ctx)
	self, err := strconv.ParseUint(r.Member, 16, 64)
	if err != nil {
		return fmt.Errorf("the member in %s does not answer", v.Dir)
	}
	var members []*txn.Member
	for _, m := range r.Members {
		id, _ := strconv.ParseUint(m.ID, 16, 64) // a report has no other IDs
		members = append(members, &txn.Member{ID: id, Name: m.Name})
	}

	const timeout = 10 * time.Second
	client, err := connect.InstalledClient(v.File, timeout)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return do(ctx, portLeases{pb.NewLeaseClient(client.ActiveConnection()), self}, members)
}

// portLeases implements turn.Leases with the client port of a member.
type portLeases struct {
	client pb.LeaseClient
	member uint64
}

// Has implements turn.Leases. Package turn calls it before each write, so no other server gets one.
func (l portLeases) Has(ctx context.Context, id int64) (bool, error) {
	resp, err := l.client.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id})
	if err != nil {
		return false, err
	}
	if resp.Header.GetMemberId() != l.member {
		return false, errors.New("another server answers at the member's client URL")
	}
	return resp.TTL >= 0, nil
}

// Grant implements turn.Leases.
func (l portLeases) Grant(ctx context.Context, id, seconds int64) error {
	_, err := l.client.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: seconds})
	if errors.Is(err, rpctypes.ErrGRPCLeaseExist) {
		return nil
	}
	return err
}

// Revoke implements turn.Leases.
func (l portLeases) Revoke(ctx context.Context, id int64) error {
	_, err := l.client.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id})
	if errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) {
		return nil
	}
	return err
}
