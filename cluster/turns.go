package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/cluster/turn"
	"limpet/raftfsm/auth"
	"limpet/raftfsm/txn"
	"limpet/raftfsm/witness/link"
)

// turnTimeout limits one attempt to take or end a turn.
const turnTimeout = 10 * time.Second

// ownLeases implements turn.Leases. It needs no login, and the quota does not apply.
type ownLeases struct{ *raftMember }

// Has implements turn.Leases.
func (l ownLeases) Has(ctx context.Context, id int64) (bool, error) {
	if err := l.node.ReadIndex(ctx); err != nil {
		return false, err
	}
	return l.data.HasLease(id), nil
}

// Grant implements turn.Leases.
func (l ownLeases) Grant(ctx context.Context, id, seconds int64) error {
	return l.propose(ctx, &pb.LeaseGrantRequest{ID: id, TTL: seconds}, txn.ErrLeaseExists)
}

// Revoke implements turn.Leases.
func (l ownLeases) Revoke(ctx context.Context, id int64) error {
	return l.propose(ctx, &pb.LeaseRevokeRequest{ID: id}, txn.ErrLeaseNotFound)
}

func (l ownLeases) propose(ctx context.Context, cmd txn.Command, alreadyDone error) error {
	_, err := l.node.Propose(ctx, &txn.As{Caller: auth.Caller{User: auth.Root}, Command: cmd})
	if errors.Is(err, alreadyDone) {
		return nil
	}
	return err
}

func (l *raftMember) tryTurn(ctx context.Context, voter uint64, limit time.Duration) (holder string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	return turn.Try(ctx, ownLeases{l}, l.membership().Members, voter, limit)
}

// endTurn needs no leader if this member knows of no claim.
func (l *raftMember) endTurn(ctx context.Context, voter uint64) error {
	if !l.data.HasLease(turn.LeaseID(voter)) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	return ownLeases{l}.Revoke(ctx, turn.LeaseID(voter))
}

// TryTurn is turn.Try for this member.
func (m *Member) TryTurn(ctx context.Context, limit time.Duration) (holder string, _ error) {
	return m.self.tryTurn(ctx, m.self.Identity().Member, limit)
}

// EndTurn ends this member's turn, if it has one.
func (m *Member) EndTurn(ctx context.Context) error {
	return m.self.endTurn(ctx, m.self.Identity().Member)
}

// serveTurn takes the turn for a witness that wants it, and ends that of a witness that neither wants nor has it. So a
// restart of the witness ends its turn. Only the leader does this, since two boards would withdraw each other's claim.
func (w *witnessServer) serveTurn(ctx context.Context, l *witnessLink) {
	id := l.Witness.ID
	isNeeded := l.Newest().Is(link.WantsTurn) || w.self.data.HasLease(turn.LeaseID(id))
	if !isNeeded || !w.self.node.Leading() {
		return
	}

	// After an error, keepInformed calls again.
	var wish link.TurnWish
	resp, err := l.Call(ctx, link.Request{Op: link.Turn})
	if err != nil || json.Unmarshal(resp.Data, &wish) != nil || wish.HasTurn {
		return
	}
	if wish.Limit == 0 {
		_ = w.self.endTurn(ctx, id)
		return
	}

	holder, err := w.self.tryTurn(ctx, id, min(max(wish.Limit, time.Second), link.MaxTurn))
	if err == nil {
		data, _ := json.Marshal(link.TurnResult{Holder: holder}) // a string cannot fail
		_, _ = l.Call(ctx, link.Request{Op: link.Turn, Data: data})
	}
}
