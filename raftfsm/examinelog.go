package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"limpet/internal/damage"
	"limpet/raftfsm/internal/entry"
	"limpet/raftfsm/internal/raftlog"
	"limpet/txn"
)

// LogDamage means that a file in the folder of the raft log does not have what was written to it, or cannot be read.
// Its fields File and Err have the path and what was found.
type LogDamage = raftlog.Damage

// checkLogTries is how often CheckLog must find the same damage. A file that is read while its member writes it can
// look damaged once.
const checkLogTries = 3

// logState is the state of all files in the folder of a log.
type logState struct {
	*raftlog.Survey
	manifest *manifest        // zero if there is none, or if it is lost
	mark     raftlog.Position // the commit mark; zero if there is none, or if it is damaged

	manifestLost, markDamaged bool
	adopting                  bool // an image has replaced the database, and the log is about to be removed
}

// examineLog reads the folder of a log, and changes nothing. If scope is nil, it skips the segments before the
// manifest's index, which a start does not need.
func examineLog(ctx context.Context, dir string, scope *raftlog.Scope) (*logState, error) {
	var findings []*LogDamage
	mark, markDamage := raftlog.ReadCommitMark(dir) // first, since a running member adds to the log meanwhile
	if markDamage != nil {
		findings = append(findings, markDamage)
	}
	s := &logState{manifest: new(manifest), mark: mark, markDamaged: markDamage != nil}
	for _, name := range []string{manifestName, incomingName} {
		man, err := readManifest(filepath.Join(dir, name))
		damaged, isDamaged := errors.AsType[*damage.FileError](err)
		switch {
		case errors.Is(err, os.ErrNotExist):
			continue
		case isDamaged:
			findings = append(findings, &LogDamage{File: damaged.File, Err: damaged.Cause})
			s.manifest, s.manifestLost = new(manifest), true
		case err != nil:
			return nil, err
		case name == manifestName:
			s.manifest = man
		}
		s.adopting = name == incomingName
	}
	if scope == nil {
		scope = &raftlog.Scope{From: s.manifest.Index}
	}
	var err error
	if s.Survey, err = raftlog.Examine(ctx, dir, *scope); err != nil {
		return nil, err
	}
	if s.First > s.manifest.Index+1 && !s.manifestLost && !s.adopting {
		err := fmt.Errorf("it is missing or too old: the raft log begins at index %d", s.First)
		findings = append(findings, &LogDamage{File: filepath.Join(dir, manifestName), Err: err})
		s.manifest, s.manifestLost = new(manifest), true
	}
	s.Findings = append(findings, s.Findings...)
	return s, nil
}

// expectMarked adds a finding if the log ends before the commit mark, which is written after the entry was synced.
func (s *logState) expectMarked() {
	wasRemoved := s.adopting || s.mark.Index <= s.manifest.Index || s.manifestLost && s.Last == 0
	if !wasRemoved && !s.VoteLost {
		s.Expect(s.mark.Index, "this member has applied")
	}
}

// expectApplied adds a finding if the log ends before the index of the database, which gets only synced entries.
func (s *logState) expectApplied(applied uint64) {
	mayBeImage := s.adopting || s.manifestLost || applied <= max(s.manifest.Index, s.manifest.Image)
	if !mayBeImage && !s.VoteLost {
		s.Expect(applied, "the database holds")
	}
}

// CheckLog reads all files of the raft log in dir from the device, and returns their damage. It changes nothing, and
// the member may run. An interrupted write at the end of the log is no damage.
func CheckLog(ctx context.Context, dir string) (findings []*LogDamage, err error) {
	return checkLogFiles(ctx, dir, &raftlog.Scope{FromDevice: true})
}

func checkLogFiles(ctx context.Context, dir string, scope *raftlog.Scope) (findings []*LogDamage, err error) {
	for try := range checkLogTries {
		s, err := examineLog(ctx, dir, scope)
		if err != nil {
			return nil, err
		}
		s.expectMarked()
		earlier := findings
		findings = slices.DeleteFunc(s.Findings, func(d *LogDamage) bool {
			return try > 0 && !slices.ContainsFunc(earlier, func(e *LogDamage) bool { return e.Error() == d.Error() })
		})
		if len(findings) == 0 {
			return nil, nil
		}
	}
	return findings, nil
}

// CheckFit returns an error if the log in dir does not continue a database that has the entries up to applied. Then one
// of them is old or incomplete, although each may be whole by itself. The member must not run. CheckFit changes
// nothing.
func CheckFit(ctx context.Context, dir string, applied uint64) error {
	s, err := examineLog(ctx, dir, nil)
	if err != nil || s.adopting {
		return err
	}
	if last := max(s.Last, s.manifest.Index, s.manifest.Image); applied > last {
		return fmt.Errorf("the database has index %d, but the raft log ends at index %d", applied, last)
	}
	if trimmed := max(max(s.First, 1)-1, s.manifest.Index); applied < trimmed {
		return fmt.Errorf("the database has index %d, but it had index %d before", applied, trimmed)
	}
	return nil
}

// LogEntry is an entry of the raft log.
type LogEntry struct {
	Index, Term uint64
	UnixMilli   int64
	Commands    []txn.Command // none in raft's own entries
}

// LogEnd says where a raft log should end.
type LogEnd struct {
	Last        uint64 // the last index that the log is known to have had
	Committed   uint64 // the highest index that its files show to be committed
	MayLackMore bool   // entries after Last may be lost, too
}

// ReadLog calls visit with each good entry of the raft log in dir, in order. Damaged entries are left out. It changes
// nothing, and the member may run.
func ReadLog(dir string, visit func(LogEntry) error) (LogEnd, error) {
	s, err := examineLog(context.Background(), dir, nil)
	if err != nil {
		return LogEnd{}, err
	}
	s.expectMarked()
	end := LogEnd{Last: s.Last, Committed: max(s.mark.Index, s.manifest.Index), MayLackMore: s.OpenEnd || s.VoteLost}
	end.MayLackMore = end.MayLackMore || s.Lost() != raftlog.Position{} // an earlier start has cut the log
	err = s.ReadEntries(func(l *raft.Log) error {
		end.Last = max(end.Last, l.Index)
		e, err := decodeLogEntry(l)
		if err != nil {
			return fmt.Errorf("index %d of the log: %w", l.Index, err)
		}
		return visit(e)
	})
	end.Last = max(end.Last, end.Committed)
	return end, err
}

func decodeLogEntry(l *raft.Log) (LogEntry, error) {
	e := LogEntry{Index: l.Index, Term: l.Term}
	if l.Type != raft.LogCommand {
		return e, nil
	}
	head, rest, err := entry.DecodeHead(l.Data)
	if err != nil {
		return e, err
	}
	e.UnixMilli = head.Time
	e.Commands, err = entry.DecodeCommands(rest)
	return e, err
}

// LogIndex returns the last index in the log of a member that does not run. It returns 0 if the log is empty or
// missing, and at least 1 if its end is unknown because of damage.
func LogIndex(dir string) (uint64, error) {
	s, err := raftlog.Examine(context.Background(), dir, raftlog.Scope{From: math.MaxUint64})
	if err != nil {
		return 0, err
	}
	if s.VoteLost || s.OpenEnd {
		return max(s.Last, 1), nil
	}
	return s.Last, nil
}
