package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"limpet/cluster"
	"limpet/internal/wait"
)

// askBoardsEvery is the pause between two searches for another board.
const askBoardsEvery = 500 * time.Millisecond

// awaitBoardWithLog returns nil when another board answers whose raft log is open. Only then may this member drop
// damaged entries: until then they may be all that is left, and limpet check --salvage can still read those after the
// damage. If the member knows no other board, awaitBoardWithLog returns refusal.
func (p *peering) awaitBoardWithLog(ctx context.Context, refusal error) error {
	const stage = "waiting: for another board, which has what this member's damaged raft log has lost"
	hasLog := func(d *cluster.Description) bool { return len(d.Members) > 0 }
	_, err := runUntilFailure(ctx, p.life, func(ctx context.Context) (struct{}, error) {
		for tries := 0; !slices.ContainsFunc(p.local.FindOtherBoards(ctx), hasLog); tries++ {
			if !p.local.KnowsOtherBoards() {
				return struct{}{}, refusal
			}
			if tries == 0 {
				p.cfg.Doing.setStage(stage, nil)
				p.log.Warn(stage, "if-none-comes-back", refusal)
			}
			if !wait.Sleep(ctx.Done(), askBoardsEvery) {
				return struct{}{}, fmt.Errorf("stopped before another board answered: %w", ctx.Err())
			}
		}
		return struct{}{}, nil
	})
	return err
}
