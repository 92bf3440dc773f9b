package api

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"limpet/api/lease"
	"limpet/internal/wait"
	"limpet/raftfsm"
	"limpet/raftfsm/auth"
	"limpet/raftfsm/txn"
	"limpet/sqlstore"
)

const (
	// allLeases is the one ID that no lease can have.
	allLeases = 0
	// leaseEndPause is the time between two checks whether an expired lease is revoked.
	leaseEndPause = 10 * time.Millisecond
)

// leaseServer implements etcd's Lease service.
type leaseServer struct {
	pb.UnsafeLeaseServer
	s *proposer
}

// leaseLeader is the part of the Lease service that needs the leader's deadlines. It checks no permissions.
type leaseLeader struct{ *member }

func (l *leaseServer) leader() leaseLeader { return leaseLeader{l.s.member} }

// LeaseGrant implements pb.LeaseServer. It chooses the ID and the effective TTL before it proposes the lease,
// since all members must have the same.
func (l *leaseServer) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if err := l.s.checkKnown(ctx); err != nil {
		return nil, err
	}
	// A lease lasts at least one and a half election timeouts, so that it survives a change of the leader.
	minTTL := int64((3*l.s.cfg.ElectionTimeout/2 + time.Second - 1) / time.Second)
	grant := &pb.LeaseGrantRequest{ID: r.ID, TTL: max(r.TTL, minTTL)}
	for grant.ID == 0 {
		grant.ID = rand.Int64()
	}
	return execute[*pb.LeaseGrantResponse](ctx, l.s, grant)
}

// LeaseRevoke implements pb.LeaseServer.
func (l *leaseServer) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if err := l.s.checkKnown(ctx); err != nil {
		return nil, err
	}
	return execute[*pb.LeaseRevokeResponse](ctx, l.s, r)
}

// RevokeExpired removes a lease that has expired. It returns no error if the lease does not exist. Package
// lease calls it on the leader.
func (s leaseLeader) RevokeExpired(ctx context.Context, id int64) error {
	// Only the leader that has measured the time may do it. If it was paused, clients may have renewed their
	// leases at the next leader (etcd#15247).
	root := auth.Caller{User: auth.Root}
	_, err := s.cfg.Node.ProposeAsLeader(ctx, &txn.As{Caller: root, Command: &pb.LeaseRevokeRequest{ID: id}})
	if errors.Is(err, txn.ErrLeaseNotFound) {
		return nil
	}
	if err == nil && s.cfg.Metrics != nil {
		s.cfg.Metrics.LeaseExpired.Inc()
	}
	return err
}

// LeaseKeepAlive implements pb.LeaseServer. It answers each request in order, until the client closes its
// side.
func (l *leaseServer) LeaseKeepAlive(g pb.Lease_LeaseKeepAliveServer) error {
	ctx := g.Context()
	done := make(chan error, 1)
	// Owner: this call; ends when the call returns, as Recv and Send then fail.
	go func() { done <- l.keepAlive(g) }()
	select {
	case err := <-done:
		return wireError(err)
	case <-ctx.Done():
		// The server ends the stream, also if the client neither sends anything nor closes it.
		return wireError(context.Cause(ctx))
	}
}

func (l *leaseServer) keepAlive(g pb.Lease_LeaseKeepAliveServer) error {
	for {
		r, err := g.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		// The header needs the revision before the renewal: a lease that was revoked at revision 4 must not
		// appear to be alive at revision 4.
		resp := &pb.LeaseKeepAliveResponse{ID: r.ID, Header: l.s.fillHeader(&pb.ResponseHeader{})}
		if err := l.s.checkLeaseKeys(g.Context(), r.ID, (*auth.Rules).Lease); err != nil {
			return err
		}
		renewed, err := l.leader().renew(g.Context(), r)
		if err != nil {
			return err
		}
		resp.TTL = renewed.TTL
		if err := g.Send(resp); err != nil {
			return err
		}
	}
}

// renew makes the leader renew a lease. Only the leader has the deadlines.
func (s leaseLeader) renew(ctx context.Context, r *pb.LeaseKeepAliveRequest) (*pb.LeaseKeepAliveResponse, error) {
	if s.cfg.Node.Leading() {
		if resp, err := s.LeadKeepAlive(ctx, r); !errors.Is(err, raftfsm.ErrNotLeader) {
			return resp, err
		}
	}
	return callLeader(ctx, s.member, "LeaseKeepAlive", r, s.LeadKeepAlive)
}

// LeadKeepAlive renews a lease on the leader. For an unknown lease, the TTL is 0.
func (s leaseLeader) LeadKeepAlive(
	ctx context.Context, r *pb.LeaseKeepAliveRequest,
) (*pb.LeaseKeepAliveResponse, error) {
	if err := s.cfg.Node.StillLeads(ctx); err != nil {
		return nil, err
	}
	ttl, err := s.cfg.Lease.Renew(r.ID)
	if errors.Is(err, lease.ErrNotFound) {
		if err := s.confirmUnknown(ctx, r.ID); err != nil {
			return nil, err
		}
		ttl, err = s.cfg.Lease.Renew(r.ID)
	}
	switch {
	case errors.Is(err, lease.ErrNotFound):
		return &pb.LeaseKeepAliveResponse{ID: r.ID}, nil
	case errors.Is(err, lease.ErrNotLeader):
		return nil, raftfsm.ErrNotLeader
	case err != nil:
		return nil, err
	case s.cfg.Metrics != nil:
		s.cfg.Metrics.LeaseRenewed.Inc()
	}
	return &pb.LeaseKeepAliveResponse{ID: r.ID, TTL: ttl}, nil
}

// confirmUnknown waits until this leader may tell a client that it has no such lease. With the ID allLeases, it does
// that for each lease. It returns raftfsm.ErrNotLeader if this member ceases to lead first.
//
//   - The grant may be committed and not applied here yet, while a follower has already answered it.
//   - An expired lease must be revoked first. Until then, a new leader would give it its full time again.
func (s leaseLeader) confirmUnknown(ctx context.Context, id int64) error {
	committed := s.cfg.Node.Committed()
	ids := []int64{id}
	if id == allLeases {
		ids = s.cfg.Lease.Leases()
	}
	for _, id := range ids {
		for s.cfg.Store.Applied() < committed || s.cfg.Lease.HasExpired(id) {
			if !s.cfg.Node.Leading() {
				return raftfsm.ErrNotLeader
			}
			s.cfg.Node.SendHeld() // in each round, since the revocation may not be proposed yet
			if !wait.Sleep(ctx.Done(), leaseEndPause) {
				return ctx.Err()
			}
		}
	}
	return nil
}

// LeadTimeToLive returns the remaining time of a lease on the leader. For an unknown lease, it is -1.
func (s leaseLeader) LeadTimeToLive(
	ctx context.Context, r *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	resp := &pb.LeaseTimeToLiveResponse{ID: r.ID}
	remaining, granted, err := s.cfg.Lease.TimeToLive(r.ID)
	if errors.Is(err, lease.ErrNotFound) {
		if err := s.confirmUnknown(ctx, r.ID); err != nil {
			return nil, err
		}
		remaining, granted, err = s.cfg.Lease.TimeToLive(r.ID)
	}
	switch {
	case errors.Is(err, lease.ErrNotFound):
		resp.TTL = -1
		return resp, nil
	case errors.Is(err, lease.ErrNotLeader):
		return nil, raftfsm.ErrNotLeader
	case err != nil:
		return nil, err
	}
	resp.TTL, resp.GrantedTTL = remaining, granted
	return resp, nil
}

// LeaseTimeToLive implements pb.LeaseServer. For an unknown lease, it returns the TTL -1 and no error.
func (l *leaseServer) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	may := l.s.checkKnown
	if r.Keys {
		may = func(ctx context.Context) error { return l.s.checkLeaseKeys(ctx, r.ID, (*auth.Rules).ReadLease) }
	}
	if err := may(ctx); err != nil {
		return nil, err
	}
	if err := l.s.waitUpToDate(ctx); errors.Is(err, errTimeout) && l.s.cfg.Node.Leader() == 0 {
		return nil, rpctypes.ErrGRPCNoLeader
	} else if err != nil {
		return nil, wireError(err)
	}
	resp, err := callLeader(ctx, l.s.member, "LeaseTimeToLive", r, l.leader().LeadTimeToLive)
	if err != nil {
		return nil, wireError(err)
	}
	resp.Header = l.s.fillHeader(&pb.ResponseHeader{})
	if r.Keys && resp.TTL >= 0 {
		if resp.Keys, err = l.leaseKeys(ctx, r.ID); err != nil {
			return nil, wireError(err)
		}
		if err := may(ctx); err != nil { // the lease may have got another key
			return nil, err
		}
	}
	return resp, nil
}

// leaseKeys returns the keys of a lease for a response. They count as memory for answers until ctx ends.
func (l *leaseServer) leaseKeys(ctx context.Context, lease int64) (all [][]byte, err error) {
	err = l.s.withMemory(ctx, func(c *reservation) error {
		for keys := range l.s.cfg.Store.LeaseKeyPieces(lease) {
			size := 0
			for _, key := range keys {
				all = append(all, (&sqlstore.Row{Key: key}).KeyBytes())
				size += sqlstore.RowOverhead/2 + 2*len(key) // it is also encoded
			}
			if err := c.reserve(int64(size)); err != nil {
				all = nil
				c.hold.Close()
				return err
			}
		}
		context.AfterFunc(ctx, c.hold.Close)
		return nil
	})
	return all, err
}

// LeaseLeases implements pb.LeaseServer. As in etcd, it reads the local state and works without a leader.
func (l *leaseServer) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	if err := l.s.checkKnown(ctx); err != nil {
		return nil, err
	}
	l.leader().dropExpiredLeases(ctx)
	const leaseBytes = 96 // as an ID, as a message, and encoded
	release, err := l.s.Hold(ctx, leaseBytes*int64(len(l.s.cfg.Lease.Leases())))
	if err != nil {
		return nil, wireError(err)
	}
	context.AfterFunc(ctx, release)
	resp := &pb.LeaseLeasesResponse{Header: l.s.fillHeader(&pb.ResponseHeader{})}
	for _, id := range l.s.cfg.Lease.Leases() {
		if err := l.s.checkLeaseKeys(ctx, id, (*auth.Rules).ReadLease); err != nil {
			return nil, err
		}
		resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: id})
	}
	return resp, nil
}

// dropExpiredLeases has the leader revoke the expired leases that wait for the next write, and waits until this member
// has applied that. If there is no leader or it does not answer soon, the local state stays as it is.
func (s leaseLeader) dropExpiredLeases(ctx context.Context) {
	hasNoKeys := func(id int64) bool { return !s.cfg.Store.LeaseHasKeys(id) }
	if s.cfg.Node.Leader() == 0 || !slices.ContainsFunc(s.cfg.Lease.Leases(), hasNoKeys) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.ElectionTimeout)
	defer cancel()
	all := &pb.LeaseTimeToLiveRequest{ID: allLeases}
	if _, err := callLeaderOnce(ctx, s.member, "LeaseTimeToLive", all, s.LeadTimeToLive); err == nil {
		_ = s.waitUpToDate(ctx)
	}
}
