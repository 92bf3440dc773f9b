// Package logdir answers: do the files in the folder of the raft log fit each other and the database?
//
// It has the manifest, which stands in for raft's snapshots, and the images that replace the database. It checks and
// repairs the folder before raft starts. raftfsm/raftlog/DESIGN.md has the reasons.
package logdir

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"limpet/internal/damage"
	"limpet/internal/point"
	"limpet/raftfsm/raftlog"
	"limpet/sqlstore"
)

// Config has the fields of raftfsm.Config that concern the files. They are described there.
type Config struct {
	Dir         string
	MemberID    uint64
	Store       *sqlstore.Store
	MaxLogBytes int64
	Logger      *slog.Logger
	Damage      *damage.History

	NoSync, WasMember, MayHaveVoted bool

	CheckRoom      func(bytes int64) error
	BeforeLoss     func(refusal error, isEnough func(term, index uint64) bool) error
	SalvageCommand string
}

// Dir is the folder of an open log.
//
// It is also a raft.SnapshotStore. Its only snapshot is a manifest of a few hundred bytes;
// the data is the database itself. A member that needs the snapshot gets the live database as a stream.
// This may be newer than the manifest says, which is harmless because applied entries are skipped
// (I6).
//
// A member that receives a snapshot writes the stream to a file, which then replaces its database:
//
//	image.tmp         the stream so far; removed after a crash
//	image.db          complete and synced
//	incoming.json     from here on the image will become the database
//	limpet.db         the image, renamed; sqlstore.AdoptFile
//	(log removed)     it ends before the image, or has other entries
//	manifest.json     that of the image
//	(incoming.json removed)
type Dir struct {
	Logs      *raftlog.Log
	cfg       Config
	unchecked []uint64    // an index in each segment that Open has not read
	mu        point.Mutex // held while the manifest is written

	current atomic.Pointer[Manifest] // nil if there is none

	Index    atomic.Uint64             // index of the manifest; 0 if there is none
	Received pieceCounter              // number of pieces of images that have arrived since the start
	Opening  atomic.Pointer[time.Time] // since when a member has waited for an image to begin; nil if none waits
	Adopting atomic.Bool               // a received image is replacing the database, or has failed to
}

// Prepare completes what a crash has interrupted, and returns an error unless the log continues the database. last is
// the last index of the log, or of the snapshot if that is newer.
func (d *Dir) Prepare() (last uint64, err error) {
	if err := d.FinishAdoption(); err != nil {
		return 0, err
	}
	first, last, err := d.Logs.Span()
	snapshot, applied := d.Index.Load(), d.cfg.Store.Applied()
	// A crash came after the manifest was written and before the log was removed. New entries would leave a gap.
	if err == nil && last > 0 && last < snapshot {
		err = d.Logs.DeleteRange(first, last)
	}
	if err != nil {
		return 0, err
	}
	trimmed := max(max(first, 1)-1, snapshot) // raft does not read entries below its snapshot
	if applied < trimmed {
		const text = "it holds index %d, but the raft log in %s was trimmed up to index %d: " +
			"the database was removed or replaced by an older one"
		return 0, &sqlstore.Damage{Err: fmt.Errorf(text, applied, d.cfg.Dir, trimmed)}
	}
	return max(last, snapshot), d.Logs.CheckReadable(applied)
}

// HasHadElection reports whether this member has seen a term in which it could vote or acknowledge an entry. Term 1 has
// neither: a founder stores it just before its first entry, and a crash may come between the two.
func (d *Dir) HasHadElection() bool { return d.Logs.Term() > 1 }

// WarnIfLogLost logs why a member with an empty log waits for a leader, if it had a log before. It
// recognises this by raft's term, which is always synced, and by Config.WasMember, in case the
// whole folder is missing. Such a member does not found its cluster again, since other members may
// have what it has lost.
func (d *Dir) WarnIfLogLost() {
	if d.Logs.Lost() != (raftlog.Position{}) {
		return // a repair has emptied it, and has logged that
	}
	if !d.HasHadElection() && !d.cfg.WasMember {
		return
	}
	d.cfg.Logger.Warn("the raft log is empty, although this member was in a cluster: a power cut has removed its "+
		"content, which can happen with --unsafe-no-fsync, or somebody has removed the files. If the cluster has "+
		"other members, they will send all data again. If it has none, the data is lost: "+
		"start with an empty data directory",
		"log", d.cfg.Dir)
}
