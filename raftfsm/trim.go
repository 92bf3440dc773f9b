package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
	"limpet/raftfsm/internal/raftlog"
)

// trimmer keeps the log within its bound in bytes.
type trimmer struct {
	cfg            *Config
	logs           *raftlog.Log
	snaps          *manifestStore
	due            chan struct{} // of capacity 1; a value means that the log should be trimmed
	bytesAtRequest atomic.Int64  // logs.BytesWritten when trimming was last requested
}

// trimAtStart writes a manifest for the index that the database has, and trims the log if that is
// larger than half its bound. raft does this with each snapshot, but takes none before it has
// applied an entry. So a member that often restarts would never trim its log, and would read all of
// it several times at each start.
func (t *trimmer) trimAtStart() error {
	man := t.snaps.newest()
	first, last, err := t.logs.Span()
	if err != nil {
		return err
	}
	from, durable := max(first, man.Index+1), t.cfg.Store.Durable() // I3
	// Up to an image, the log may have other entries than those that were committed.
	if durable < from || durable > last || durable <= man.Image {
		return nil
	}
	meta, size, err := snapshotAt(t.logs, man.SnapshotMeta, from, durable)
	outgrown := t.logs.BytesSinceTrim() > t.cfg.MaxLogBytes/2
	if err != nil || size < raftlog.SampleBytes && !outgrown {
		return err // reading so little again is as fast as writing the manifest
	}
	if err := t.snaps.setManifest(&manifest{SnapshotMeta: meta}); err != nil || !outgrown {
		return err
	}
	return t.logs.DeleteRange(first, min(durable, last-1)) // the newest entry stays, as after raft's own snapshots
}

// snapshotAt returns the snapshot at index to, which follows meta. size is the number of bytes of
// the entries between from and to. All of them must be committed.
func snapshotAt(logs *raftlog.Log, meta raft.SnapshotMeta, from, to uint64) (_ raft.SnapshotMeta, size int, _ error) {
	e := new(raft.Log)
	for index := from; index <= to; index++ {
		if err := logs.GetLog(index, e); err != nil {
			return meta, 0, fmt.Errorf("read index %d of the log: %w", index, err)
		}
		if size += len(e.Data); e.Type == raft.LogConfiguration {
			meta.Configuration, meta.ConfigurationIndex = raft.DecodeConfiguration(e.Data), index
		}
	}
	meta.Version, meta.Index, meta.Term = raft.SnapshotVersionMax, to, e.Term
	meta.ID = fmt.Sprintf("%d-%d", meta.Term, meta.Index)
	return meta, size, nil
}

// noteWrite runs on raft's main goroutine after each write of the log. It requests a trim if the log has grown.
func (t *trimmer) noteWrite() {
	written := t.logs.BytesWritten()
	if t.logs.BytesSinceTrim() > t.cfg.MaxLogBytes/2 && written-t.bytesAtRequest.Load() >= t.cfg.MaxLogBytes/16 {
		t.bytesAtRequest.Store(written)
		wait.Signal(t.due)
	}
}

// run takes a snapshot when the log has outgrown half its bound. raft then trims the log.
// The snapshot copies nothing (see virtualSnapshot).
func (t *trimmer) run(ctx context.Context, r *raft.Raft) {
	for wait.For(ctx.Done(), t.due) {
		began := time.Now()
		err := awaitFuture(ctx, r.Snapshot())
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			t.bytesAtRequest.Store(-t.cfg.MaxLogBytes) // nothing is applied yet: the next write requests it again
			continue
		}
		if err != nil && ctx.Err() == nil {
			t.cfg.Logger.Warn("the log could not be trimmed; trying again when it has grown", "error", err)
			continue
		}
		if t.cfg.Observe.Snap != nil {
			t.cfg.Observe.Snap(time.Since(began), t.cfg.Store.Durable())
		}
	}
}

// neededAbove implements raftlog.Hooks.NeededAbove. The log of a sole member may have the only good copy of a damaged
// row, so it stays until the repair.
func (n *Node) neededAbove() (index uint64, ok bool) {
	if len(n.Membership().Boards()) <= 1 && len(n.cfg.Damage.Summary().Unrepaired) > 0 {
		return 0, true
	}
	return n.transport.NeededAbove()
}
