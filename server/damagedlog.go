package server

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"limpet/cluster"
	"limpet/internal/finding"
	"limpet/internal/wait"
	"limpet/raftfsm"
	"limpet/server/datadir"
)

// askBoardsEvery is the pause between two searches for another board.
const askBoardsEvery = 500 * time.Millisecond

// awaitBoardWithLog returns nil when another board answers that has a leader, or whose log isEnough. Only then may this
// member drop damaged entries: until then they may be all that is left, and limpet check --salvage can still name their
// keys. If the member knows no other board, awaitBoardWithLog returns refusal.
func (p *peering) awaitBoardWithLog(ctx context.Context, refusal error, isEnough func(term, index uint64) bool) error {
	const stage = "waiting: for another node with the entries that this member's damaged raft log has lost. " +
		"Start all other nodes. If they elect no leader, limpet doctor names the node to salvage"
	hasLog := func(d *cluster.Description) bool {
		hasLeader := d.Leader != 0 && d.Leader != p.dir.Identity().Member()
		return len(d.Members) > 0 && (hasLeader || isEnough(d.LastTerm, d.Index))
	}
	return p.life.runStage(ctx, func(ctx context.Context) error {
		for tries := 0; !slices.ContainsFunc(p.local.FindOtherBoards(ctx), hasLog); tries++ {
			if !p.local.KnowsOtherBoards() {
				return refusal
			}
			if tries == 0 {
				setStage(p.cfg.Doing, stage, nil)
				p.log.Warn(stage, "if-none-comes-back", refusal)
			}
			if !wait.Sleep(ctx.Done(), askBoardsEvery) {
				return fmt.Errorf("stopped before another node answered: %w", ctx.Err())
			}
		}
		return nil
	})
}

// noteDamagedLog finds out how far a salvage would get: from the database's index to the first lost entry.
func (p *peering) noteDamagedLog(index uint64) {
	var term uint64
	_, _ = raftfsm.ReadLog(p.dir.RaftLog(), func(e raftfsm.LogEntry) error { // after an error, the rest counts as lost
		if e.Index == index || e.Index == index+1 {
			term, index = e.Term, e.Index
		}
		return nil
	})
	p.local.SetDamagedLog(term, index, datadir.SalvageCommand(p.cfg.DataDir))
}

// warnOfOtherHistory warns as long as the data directory has a database whose writes the cluster has lost.
func (p *peering) warnOfOtherHistory() {
	file := p.dir.Database() + raftfsm.OtherHistorySuffix
	if _, err := os.Stat(file); err != nil {
		return
	}
	p.hasOtherHistory.Store(true)
	p.log.Raise(finding.LostWrites, "the cluster has lost acknowledged writes, probably because another member "+
		"came back with an older copy of its data. This member had them, and has kept its old database as "+
		filepath.Base(file)+": copy what you need from it, then delete it and restart the member", "file", file)
}
