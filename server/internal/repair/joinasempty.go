package repair

import (
	"context"
	"errors"
	"fmt"

	"limpet/cluster"
)

// JoinAsEmptyError ends the start of a member whose cluster can do without its data. Rejoins acts on it.
type JoinAsEmptyError struct {
	Cluster uint64
	Cause   error
}

// Error implements error.
func (e *JoinAsEmptyError) Error() string {
	return fmt.Sprintf("this member must join its cluster again without data: %v", e.Cause)
}

// JoinAsEmpty is for a member that has lost its identity, or its term and vote, and so must not vote with its ID
// again. cause names the damaged file, and the remedy for a sole member. The start must end with the result.
//
// It waits until the other members have a leader, and returns an error for which Rejoins sets the data aside. The next
// start then takes the place of the old member. If the member knows no other board, it returns cause.
func (r *Repairer) JoinAsEmpty(ctx context.Context, cause error) error {
	id, err := r.Local.AwaitLeaderOfOthers(ctx, cause.Error())
	switch {
	case errors.Is(err, cluster.ErrNoOtherBoard):
		return cause
	case err != nil: // ctx has ended
		return fmt.Errorf("stopped before the other members had a leader: %w", errors.Join(context.Cause(ctx), cause))
	}
	return &JoinAsEmptyError{id, cause}
}
