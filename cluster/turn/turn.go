// Package turn answers: which one voter may make a planned stop now?
//
// A voter claims the turn with a lease without keys, whose ID follows from its own. It has the turn if it then finds no
// other claim. Of two claims, the later one in the log always finds the earlier one, so at most one voter has the turn.
// If each finds the other, both withdraw, and try again later.
//
// Leases are replicated, expire, and take no revision. Members of the previous release have them, too.
package turn

import (
	"context"
	"time"

	"limpet/raftfsm/txn"
)

// Leases are those of a cluster.
type Leases interface {
	// Has reports whether a lease exists. It sees all that was committed before the call.
	Has(ctx context.Context, id int64) (bool, error)
	// Grant returns nil if the lease exists already.
	Grant(ctx context.Context, id, seconds int64) error
	// Revoke returns nil if there is no such lease.
	Revoke(ctx context.Context, id int64) error
}

// LeaseID returns the ID of a voter's claim. It begins with the letters "turn".
func LeaseID(voter uint64) int64 { return 0x7475726e<<32 | int64(uint32(voter)) }

// Try takes the turn for a voter, for at most limit. If another one of members has it or claims it, Try returns that
// member's name instead. The claim of a removed member does not count. After an error, a claim may be left.
func Try(
	ctx context.Context, leases Leases, members []*txn.Member, voter uint64, limit time.Duration,
) (holder string, err error) {
	// This look only saves writes while the voter waits.
	holder, err = otherClaim(ctx, leases, members, voter)
	if err != nil {
		return "", err
	}

	if holder == "" {
		if err := leases.Grant(ctx, LeaseID(voter), int64(limit/time.Second)); err != nil {
			return "", err
		}
		holder, err = otherClaim(ctx, leases, members, voter)
		if holder == "" {
			return "", err
		}
	}
	return holder, End(ctx, leases, voter)
}

// End ends the turn of a voter. It writes nothing if the voter has no claim.
func End(ctx context.Context, leases Leases, voter uint64) error {
	has, err := leases.Has(ctx, LeaseID(voter))
	if !has {
		return err
	}
	return leases.Revoke(ctx, LeaseID(voter))
}

func otherClaim(ctx context.Context, leases Leases, members []*txn.Member, voter uint64) (name string, _ error) {
	for _, m := range members {
		if m.ID == voter || m.Name == "" { // a member without a name has never started
			continue
		}
		has, err := leases.Has(ctx, LeaseID(m.ID))
		if err != nil {
			return "", err
		}
		if has {
			return m.Name, nil
		}
	}
	return "", nil
}
