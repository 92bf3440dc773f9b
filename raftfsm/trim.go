package raftfsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/wait"
)

// trimAtStart writes a manifest for the index that the database has, and trims the log if that is
// larger than half its bound. raft does this with each snapshot, but takes none before it has
// applied an entry. So a member that often restarts would never trim its log, and would read all of
// it several times at each start.
func (n *Node) trimAtStart() error {
	man, err := readManifest(filepath.Join(n.cfg.Dir, manifestName))
	if errors.Is(err, os.ErrNotExist) {
		man, err = new(manifest), nil
	}
	if err != nil {
		return err
	}
	first, err := n.logs.FirstIndex()
	if err != nil {
		return err
	}
	last, err := n.logs.LastIndex()
	if err != nil {
		return err
	}
	from, durable := max(first, man.Index+1), n.cfg.Store.Durable() // I3
	if durable < from || durable > last {
		return nil
	}
	meta, size, err := n.snapshotAt(man.SnapshotMeta, from, durable)
	outgrown := n.logs.bytesSinceTrim() > n.cfg.MaxLogBytes/2
	if err != nil || size < sampleBytes && !outgrown {
		return err // reading so little again is as fast as writing the manifest
	}
	if err := n.fsm.snaps.setManifest(&manifest{SnapshotMeta: meta}); err != nil || !outgrown {
		return err
	}
	return n.logs.DeleteRange(first, min(durable, last-1)) // the newest entry stays, as after raft's own snapshots
}

// snapshotAt returns the snapshot at index to, which follows meta. size is the number of bytes of
// the entries between from and to. All of them must be committed.
func (n *Node) snapshotAt(meta raft.SnapshotMeta, from, to uint64) (_ raft.SnapshotMeta, size int, err error) {
	e := new(raft.Log)
	for index := from; index <= to; index++ {
		if err := n.logs.GetLog(index, e); err != nil {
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

// trimWhenDue takes a snapshot when the log has outgrown half its bound. raft then trims the log.
// The snapshot copies nothing (see virtualSnapshot).
func (n *Node) trimWhenDue() {
	for wait.For(n.ctx.Done(), n.trimDue) {
		began := time.Now()
		err := awaitFuture(n.ctx, n.raft.Snapshot())
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			n.bytesAtTrimRequest.Store(-n.cfg.MaxLogBytes) // nothing is applied yet, so the next write must request it again
			continue
		}
		if err != nil && n.ctx.Err() == nil {
			n.log.Warn("the log could not be trimmed; trying again when it has grown", "error", err)
			continue
		}
		if n.cfg.Observe.Snap != nil {
			n.cfg.Observe.Snap(time.Since(began), n.cfg.Store.Durable())
		}
	}
}
