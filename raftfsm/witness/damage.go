package witness

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"limpet/internal/damage"
	"limpet/internal/point"
	"limpet/internal/safefile"
	"limpet/raftfsm/witness/link"
)

// asideName is the name under which the last damaged segment is kept.
const asideName = "batches" + damage.AsideSuffix

// lostTail says that the witness may have acknowledged entries after the end of its log. It does not know how many.
// DESIGN.md says why its votes are safe all the same.
type lostTail struct {
	Term   uint64 `json:"term"`   // of all lost entries
	Sender uint64 `json:"sender"` // the board that has sent them; 0 if unknown
}

// mayLackEntries reports whether a log with the lost entries could be newer than the present log.
func (s *state) mayLackEntries() bool { return s.Lost.Term != 0 && s.last().Term <= s.Lost.Term }

// isCoveredBy reports whether a candidate whose log ends at end has all committed entries that the witness has
// acknowledged.
func (s *state) isCoveredBy(candidate uint64, end link.Position) bool {
	if s.last().After(end) {
		return false
	}
	return !s.mayLackEntries() || end.Term > s.Lost.Term || candidate == s.Lost.Sender
}

// isBefore reports whether s is an earlier state of the same data directory than later.
func (s *state) isBefore(later *state) bool {
	if s.ID != later.ID {
		return s.ID == later.FormerID
	}
	lacksVote := s.Term < later.Term || s.Term == later.Term && s.Vote == 0 && later.Vote != 0
	return lacksVote || s.Base.Index < later.Base.Index || s.NextSegment < later.NextSegment
}

// stateFile returns the file with the state.
func (s *store) stateFile() damage.CopiedFile {
	file := stateFileAt(s.path(stateName))
	file.IsDamaged = func(content, copied []byte) bool {
		var now, later state
		_, _ = decodeStateFile(content, &now) // both are valid
		_, _ = decodeStateFile(copied, &later)
		return now.isBefore(&later)
	}
	return file
}

// mendState repairs the state's file from its copy. If both are damaged, a running witness writes what it has in
// memory, and one that starts becomes a new witness.
func (s *store) mendState() error {
	err := s.stateFile().Mend(s.damage)
	if !damage.IsLost(err) {
		return err
	}
	next := s.state
	if next.ID == 0 {
		s.log.Warn("the witness has lost its record of votes. It drops its log, "+
			"and joins as a new witness once the nodes have a quorum without it", "error", err)
		next = newState(s.path(stateName))
	}
	if err := s.change(func(st *state) { *st = next }); err != nil {
		return err
	}
	return s.stateFile().Mend(s.damage) // ends the findings
}

// scanTail adds to seg, the last segment of a witness, the records that were appended after it was noted. torn is the
// size of an interrupted write after them. If the error is a *damage.FileError, acknowledged records may be missing.
func (s *store) scanTail(witness uint64, seg *segment) (torn int, err error) {
	acknowledged, _ := readMark(s.path(markName), witness, *seg) // first, since a running witness moves it
	content, err := s.readSegment(*seg)
	if err != nil {
		return 0, err
	}
	torn, err = seg.scan(content, s.segmentBytes())
	if err == nil && seg.Bytes < acknowledged {
		err = errors.New("acknowledged records are missing at its end")
	}
	if err != nil {
		return 0, &damage.FileError{File: s.path(seg.fileName()), Cause: err}
	}
	return torn, nil
}

// closeLastSegment finds the end of the log in read, a state from the disk, and makes that the present state.
func (s *store) closeLastSegment(read state) error {
	seg := &read.Segments[len(read.Segments)-1]
	path := s.path(seg.fileName())
	safefile.DropPageCache(path)
	torn, err := s.scanTail(read.ID, seg)
	seg.Closed = true
	if damaged, ok := errors.AsType[*damage.FileError](err); ok {
		s.damage.Found(path, damaged.Cause)
		return s.noteLostTail(read, *seg)
	}
	if err != nil {
		return err
	}
	wasLogged := slices.Contains(s.Segments, *seg) // closed in memory, while the disk fails
	if torn > 0 && !wasLogged {
		s.log.Warn("the witness drops a record whose write was interrupted; it was never acknowledged",
			"file", path, "after-entry", seg.Last, "bytes", torn)
	}
	s.state = read
	_ = s.change(func(*state) {}) // after an error, the next start scans the file again
	return nil
}

// noteLostTail makes read the present state, and notes that entries after seg, its last segment, may be lost.
func (s *store) noteLostTail(read state, seg segment) error {
	lost := lostTail{seg.Term, seg.Sender}
	if read.mayLackEntries() && read.Lost != lost {
		lost = lostTail{Term: read.Lost.Term} // no board is known to have the entries of both losses
	}
	// The new term causes an election. The first entry of the next leader ends the doubt.
	read.Lost, read.Term, read.Vote = lost, read.Term+1, 0
	if err := s.change(func(st *state) { *st = read }); err != nil {
		return err
	}
	s.log.Warn("the witness drops the last entries of its log, although it may have acknowledged them. "+
		"It will vote only for a node that has these entries",
		"file", s.path(seg.fileName()), "after-entry", seg.Last, "term", seg.Term)
	return nil
}

// readSegment returns the content of a segment's file. If that is missing or cannot be read, the error is a
// *damage.FileError.
func (s *store) readSegment(seg segment) ([]byte, error) {
	path := s.path(seg.fileName())
	content, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) || damage.IsReadError(err) {
		return nil, &damage.FileError{File: path, Cause: safefile.WithoutPath(err)}
	}
	return content, err
}

// readBatches is segment.batchesFrom for the file of seg. Damage is a *damage.FileError. It uses only s.dir.
func (s *store) readBatches(seg segment, index uint64, maxBytes int) (fields []byte, last uint64, err error) {
	content, err := s.readSegment(seg)
	if err != nil {
		return nil, 0, err
	}
	if fields, last, err = seg.batchesFrom(content, index, maxBytes); err != nil {
		return nil, 0, &damage.FileError{File: s.path(seg.fileName()), Cause: err}
	}
	return fields, last, nil
}

// checkSegment reads all records of seg, as readBatches does.
func (s *store) checkSegment(seg segment) error {
	_, _, err := s.readBatches(seg, seg.Last, readBytes)
	return err
}

// noteDamage notes that the entries of a segment cannot be read, if err says so and the segment is still in use. The
// witness still votes as if it had them.
func (s *store) noteDamage(number uint64, err error) {
	damaged, ok := errors.AsType[*damage.FileError](err)
	i := slices.IndexFunc(s.Segments, func(seg segment) bool { return seg.Number == number })
	if !ok || i < 0 {
		return
	}
	if !s.hasFinding(damaged.File) {
		s.damage.Found(damaged.File, damaged.Cause)
	}
	if i == len(s.Segments)-1 {
		s.closeTail()
	}
	if seg := s.Segments[i]; !s.hasDamage() || seg.Last > s.damaged.Index {
		s.damaged = link.Position{Index: seg.Last, Term: seg.Term}
	}
}

func (s *store) hasFinding(path string) bool {
	return slices.ContainsFunc(s.damage.Summary().Unrepaired, func(f damage.Finding) bool { return f.File == path })
}

// hasDamage reports whether the log has entries that cannot be read.
func (s *store) hasDamage() bool { return s.damaged.Index > s.Base.Index && s.has(s.damaged) }

// dropDamaged moves the base over the entries that cannot be read, if they are committed.
func (s *store) dropDamaged(commit uint64) error {
	if !s.hasDamage() || s.damaged.Index > commit {
		return nil
	}
	s.log.Warn("the witness drops committed entries that it cannot read", "up-to-entry", s.damaged.Index)
	readable := s.readable()
	return s.change(func(st *state) { *st = *readable })
}

// removeSegmentFile removes a file that is no longer in use, or sets it aside if it is damaged.
func (s *store) removeSegmentFile(path string) {
	if !s.hasFinding(path) {
		_ = point.Remove(path)
	} else if point.Rename(path, s.path(asideName)) == nil {
		s.damage.Repaired(path, "the nodes have its entries; the file is set aside")
	}
}

// mendMark removes the mark if it is damaged.
func (s *store) mendMark() {
	path := s.path(markName)
	if _, err := readMark(path, 0, segment{}); err != nil {
		s.damage.Found(path, safefile.WithoutPath(err))
		s.closeTail()
		if point.Remove(path) == nil {
			s.damage.Repaired(path, "the file is removed; the next write recreates it")
		}
	}
}

// scrubParts returns the files of the witness for its scrub.
func (w *Witness) scrubParts(context.Context) []damage.Part {
	return []damage.Part{{Files: damage.FilesIn(w.cfg.Dir), Check: func(ctx context.Context) error {
		historyErr := w.damage.DropIfDamaged(filepath.Join(w.cfg.Dir, damage.FileName))
		return errors.Join(historyErr, w.contacts.mend(w.damage), w.voter.scrub(ctx))
	}}}
}

// scrub checks the state and the log, and repairs what it can. It reads the segments without the lock.
func (v *voter) scrub(ctx context.Context) error {
	v.mu.Lock()
	errs := []error{v.diskErr}
	if v.diskErr == nil {
		v.store.mendMark()
		errs[0] = v.store.mendState()
	}
	segments := slices.Clone(v.store.Segments)
	v.mu.Unlock()
	for _, seg := range segments {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err := v.store.checkSegment(seg)
		v.mu.Lock()
		if err != nil && seg.Last > v.store.Base.Index {
			v.store.noteDamage(seg.Number, err)
			v.publishLocked()
			errs = append(errs, err)
		}
		v.mu.Unlock()
	}
	return errors.Join(errs...)
}

// Check returns the damage in the data directory of a witness. It changes nothing, and the witness may run.
func Check(dir string) []damage.Finding {
	s := newStore(dir, DefaultMaxLogBytes)
	findings := s.examine()
	if len(findings) == 0 {
		return nil
	}
	again := s.examine() // a running witness may have written or removed a file meanwhile
	return slices.DeleteFunc(findings, func(f damage.Finding) bool { return !slices.Contains(again, f) })
}

func (s *store) examine() []damage.Finding {
	findings := slices.Concat(s.stateFile().Examine(), stateFileAt(s.path(contactsName)).Examine(),
		damage.ExamineSealed(s.path(damage.FileName)))
	add := func(path string, err error) {
		if damaged, ok := errors.AsType[*damage.FileError](err); ok {
			err = damaged.Cause
		}
		if err != nil {
			findings = append(findings, damage.Finding{File: path, What: safefile.WithoutPath(err).Error()})
		}
	}
	_, err := readMark(s.path(markName), 0, segment{})
	add(s.path(markName), err)
	var read state
	if err := readStateFile(s.stateFile(), &read); !damage.IsLost(err) && !errors.Is(err, os.ErrNotExist) {
		add(s.path(stateName), err)
	}
	for i, seg := range read.Segments {
		err := s.checkSegment(seg)
		if err == nil && i == len(read.Segments)-1 && !seg.Closed {
			_, err = s.scanTail(read.ID, &seg)
		}
		add(s.path(seg.fileName()), err)
	}
	return findings
}
