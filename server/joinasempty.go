package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"limpet/cluster"
	"limpet/internal/damage"
	"limpet/server/datadir"
)

// joinAsEmptyError ends the start of a member whose cluster can do without its data. Rejoins acts on it.
type joinAsEmptyError struct {
	cluster uint64
	cause   error
}

// Error implements error.
func (e *joinAsEmptyError) Error() string {
	return fmt.Sprintf("this member must join its cluster again without data: %v", e.cause)
}

// joinAsEmpty is for a member that has lost its identity, or its term and vote, and so must not vote with its ID
// again. cause names the damaged file, and the remedy for a sole member. The start must end with the result.
//
// It waits until the other members have a leader, and returns an error for which Rejoins sets the data aside. The next
// start then takes the place of the old member. If the member knows no other board, it returns cause.
func (p *peering) joinAsEmpty(ctx context.Context, cause error) error {
	id, err := runUntilFailure(ctx, p.life, func(ctx context.Context) (uint64, error) {
		return p.local.AwaitLeaderOfOthers(ctx, cause.Error())
	})
	switch {
	case errors.Is(err, cluster.ErrNoOtherBoard):
		return cause
	case err != nil:
		return fmt.Errorf("stopped before the other members had a leader: %w", errors.Join(err, cause))
	}
	return &joinAsEmptyError{id, cause}
}

// prepare gives the data directory a new identity, and reports whether that has worked.
func (e *joinAsEmptyError) prepare(dataDir string, log *slog.Logger) bool {
	folder, err := setAside(datadir.OpenDamaged, dataDir, func(d *datadir.Dir) (string, error) {
		return d.ReplaceMember(e.cluster, damage.OpenHistory(dataDir, log))
	})
	if err != nil {
		log.Error("the damaged data cannot be set aside", "error", err)
		return false
	}
	log.Warn("this member joins its cluster again without data; its old data is kept", "folder", folder)
	return true
}
