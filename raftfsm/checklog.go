package raftfsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"limpet/raftfsm/internal/raftlog"
)

// checkLogAndStore returns an error if the log and the database do not belong together. last is the
// last index of the log, or of the snapshot if that is newer.
func checkLogAndStore(cfg Config, logs *raftlog.Log) (last uint64, err error) {
	first, last, err := logs.Span()
	if err != nil {
		return 0, err
	}
	trimmed := max(first, 1) - 1 // last index that was removed from the log
	man, err := readManifest(filepath.Join(cfg.Dir, manifestName))
	known := err == nil
	switch {
	case known:
		trimmed = max(trimmed, man.Index) // raft does not read entries below its snapshot
		last = max(last, man.Index)
	case errors.Is(err, os.ErrNotExist):
		man = new(manifest)
	default:
		return 0, err
	}
	applied := cfg.Store.Applied()
	switch {
	case applied > max(last, man.Image):
		// SQLite only has entries that were in the log and synced, so the log was lost. In a new
		// log, the first entries would count as applied and be skipped (I6).
		return 0, fmt.Errorf("the raft log in %s ends at index %d, but the database holds index %d: the log was removed or is damaged; restore the folder, or start with an empty data directory", cfg.Dir, last, applied)
	case first > 1 && !known:
		return 0, fmt.Errorf("the raft log in %s begins at index %d, but %s is missing: it was removed; restore the folder", cfg.Dir, first, manifestName)
	case applied < trimmed:
		return 0, fmt.Errorf("the database holds index %d, but the raft log in %s was trimmed up to index %d: the database was removed or replaced by an older one; restore it, or start with an empty data directory", applied, cfg.Dir, trimmed)
	}
	return last, logs.CheckReadable(applied)
}

// warnIfLogLost logs why a member with an empty log waits for a leader, if it had a log before. It
// recognises this by raft's term, which is always synced, and by Config.WasMember, in case the
// whole folder is missing. Such a member does not found its cluster again, since other members may
// have what it has lost.
func warnIfLogLost(cfg Config, logs *raftlog.Log) {
	if term, err := logs.GetUint64([]byte(raftlog.KeyTerm)); (err != nil || term == 0) && !cfg.WasMember {
		return
	}
	cfg.Logger.Warn("the raft log is empty, although this member was in a cluster: a power cut has removed its "+
		"content, which can happen with --unsafe-no-fsync, or somebody has removed the files. If the cluster has "+
		"other members, they will send everything again. If not, the data is lost: start with an empty data directory",
		"log", cfg.Dir)
}
