package raftfsm

import (
	"fmt"

	"limpet/raftfsm/internal/raftlog"
	"limpet/sqlstore"
)

// checkLogAndStore returns an error if the log does not continue the database. last is the
// last index of the log, or of the snapshot if that is newer.
func checkLogAndStore(cfg Config, logs *raftlog.Log) (last uint64, err error) {
	first, last, err := logs.Span()
	if err != nil {
		return 0, err
	}
	trimmed := max(first, 1) - 1 // last index that was removed from the log
	man, err := readManifestOrNone(cfg.Dir)
	if err != nil {
		return 0, err
	}
	trimmed = max(trimmed, man.Index) // raft does not read entries below its snapshot
	last = max(last, man.Index)
	applied := cfg.Store.Applied()
	if applied < trimmed {
		const text = "it holds index %d, but the raft log in %s was trimmed up to index %d: " +
			"the database was removed or replaced by an older one"
		return 0, &sqlstore.Damage{Err: fmt.Errorf(text, applied, cfg.Dir, trimmed)}
	}
	return last, logs.CheckReadable(applied)
}

// warnIfLogLost logs why a member with an empty log waits for a leader, if it had a log before. It
// recognises this by raft's term, which is always synced, and by Config.WasMember, in case the
// whole folder is missing. Such a member does not found its cluster again, since other members may
// have what it has lost.
func warnIfLogLost(cfg Config, logs *raftlog.Log) {
	if logs.Lost() != (raftlog.Position{}) {
		return // a repair has emptied it, and has logged that
	}
	if term, err := logs.GetUint64([]byte(raftlog.KeyTerm)); (err != nil || term == 0) && !cfg.WasMember {
		return
	}
	cfg.Logger.Warn("the raft log is empty, although this member was in a cluster: a power cut has removed its "+
		"content, which can happen with --unsafe-no-fsync, or somebody has removed the files. If the cluster has "+
		"other members, they will send everything again. If not, the data is lost: start with an empty data directory",
		"log", cfg.Dir)
}
