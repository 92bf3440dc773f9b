package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"time"

	"limpet/backup/place"
	"limpet/internal/wait"
	"limpet/sqlstore"
)

const (
	// listEvery is how often a member that ships checks that its objects are still there.
	listEvery = time.Hour
	// maxSegments ends a generation early. It bounds the memory and the requests for a list.
	maxSegments = 20000
)

var errNoOwnSettings = errors.New("a standalone member needs its own --backup setting to upload the backup: give it " +
	"the flags that limpet backup flags prints, or run limpet backup disable")

// lineWriter adds to the line of a cluster. Only the goroutine of Shipper.Run uses it.
type lineWriter struct {
	*Shipper
	tip
	segment  objectWriter
	mustList bool
	retries  bool // the last call of ship has failed
	listedAt time.Time
	sentAt   time.Time // the head has all that the store had then
	// A sole member may have been started with a copy of its data directory, whose records differ from those of
	// the line although the keys do not. So its first segment has all records.
	sendRecords bool

	base, pruning *job // nil: none runs
	// unlisted counts the bases that were shipped since a list last showed one; the newest at unlistedAt.
	unlisted   int
	unlistedAt time.Time
	// storeDamage is the damage of the database at which the last base has failed, or nil.
	storeDamage    *sqlstore.Damage
	storeDamagedAt time.Time
	// fullGeneration is a generation whose folder takes no more names; 0: none.
	fullGeneration int
	oldest         *object // the segment that the oldest base follows; nil: none is known

	lookedAt    time.Time
	looks       int       // that had an answer
	failedLooks int       // in a row
	recheckedAt time.Time // see recheckPlace

	labelledAt  time.Time // of the last call of updateLabel
	labelledRev int64     // of the store then

	hasPutLabel   bool // at the last list
	looksWithList int  // so many of the next looks list the line

	check         *checkRun // nil: none runs
	lastCheck     checkMark // of this member, also if the place did not take the mark
	checkFailedAt time.Time
	isDamaged     bool // a check has found that the head cannot be restored
	damagedBases  int  // how often in a row
}

func newLineWriter(s *Shipper) *lineWriter {
	return &lineWriter{Shipper: s, segment: objectWriter{key: s.cfg.Key}, mustList: true, sendRecords: s.cfg.Alone()}
}

// stop ends all work in the background. step can begin it again.
func (w *lineWriter) stop() {
	w.stopBase()
	w.stopCheck()
	w.pruning.stop()
	for _, kind := range []warningKind{warnCheck, warnLook, warnLabel, warnHistory, warnPlace, warnPruning} {
		w.warn(kind, "") // only the member that ships would see the cause end
	}
	w.failedLooks = 0
	w.pruning, w.mustList, w.segment.compressor = nil, true, nil
}

// step ships a segment if a change may be maxAge old, and starts a base or a check if one is due. If there is nothing
// to do, it only looks at the place now and then.
func (w *lineWriter) step(ctx context.Context, maxAge time.Duration) error {
	if w.cfg.FromCluster && w.cfg.Alone() { // its data directory may be a copy, whose changes do not belong in the place
		w.stop()
		w.locked(func() { w.safe = sqlstore.Cursor{} })
		return errNoOwnSettings
	}
	baseErr := w.checkBase()
	w.noteFullFolder(baseErr)
	w.advanceCheck(ctx)
	w.look(ctx)
	now, isDue := time.Now(), w.mustList || w.retries
	if _, changed := w.journal.End(); !isDue && w.head.end.Reaches(changed) {
		w.sentAt = now
	} else if isDue || now.Sub(w.sentAt) >= maxAge {
		err := w.ship(ctx)
		if err == nil && w.retries && w.pruning != nil && w.pruning.lastError() != nil {
			w.mustList = true // it has probably failed for the same reason, and a list starts it again
		}
		w.retries = err != nil
		if err != nil {
			w.mustList = w.mustList || needsList(err)
			w.noteFullFolder(err)
			w.locked(func() { w.safe = sqlstore.Cursor{} }) // the place may have lost what it had
			return err
		}
	}
	w.relabelOlderCopy(ctx)
	if w.hasBase {
		w.unlisted = 0
	} else if w.base == nil && baseErr == nil {
		baseErr = w.startBase(ctx)
	}
	switch {
	case w.isUnreadable():
		w.locked(func() { w.safe, w.state.Revision = sqlstore.Cursor{}, 0 })
	case w.continues, w.hasBase && w.head.end.Reaches(w.baseNeeds):
		w.locked(func() { w.safe, w.safeAt, w.state.Revision = w.head.end, w.sentAt, w.head.end.Rev })
		w.noteNeededObjects()
	default:
		w.locked(func() { w.safe = sqlstore.Cursor{} })
	}
	return baseErr
}

// needsList reports whether an error leaves it in doubt what the place has. A refused write does not: it is repeated
// without a list, which may cost megabytes.
func needsList(err error) bool {
	isRefused := errors.As(err, new(writeError))
	return !isRefused || errors.Is(err, place.ErrFolderFull) || errors.Is(err, fs.ErrNotExist)
}

// noteFullFolder makes the next list end the generation, if err says that its folder takes no more names.
func (w *lineWriter) noteFullFolder(err error) {
	if errors.Is(err, place.ErrFolderFull) {
		w.fullGeneration = w.generation
	}
}

// ship brings the segments up to date.
func (w *lineWriter) ship(ctx context.Context) error {
	isListDue := time.Since(w.listedAt) >= listEvery && w.base == nil // a list follows the base
	isStale := isListDue || w.began.After(w.cfg.Now()) || w.isGenerationOver()
	if w.mustList || isStale && !w.retries || w.folderLacks(ctx, w.head) {
		if err := w.list(ctx); err != nil {
			return err
		}
	}
	now, before := time.Now(), w.head
	err := sqlstore.ErrCompacted
	if w.head != nil {
		if err := w.tryPlace(ctx, w.line.folder()); err != nil { // before rows are read and compressed
			return err
		}
		err = w.shipChanges(ctx)
	}
	switch {
	case err == nil && w.head != before && w.folderLacks(ctx, before):
		err = fmt.Errorf("the disk at %s was replaced during a write", w.cfg.Place)
	case errors.Is(err, sqlstore.ErrCompacted):
		err = w.beginAnew(ctx)
	case err == nil && w.head.end != before.end && w.isGenerationOver() && !w.retries: // a list must confirm that
		if err = w.begin(ctx, w.generation+1, w.head.id, w.head.end); err == nil {
			w.continues = true
		}
	}
	if err == nil {
		w.sentAt, w.sendRecords = now, false
	}
	return err
}

// last ships what is left when the member stops.
func (w *lineWriter) last(ctx context.Context) error {
	if w.head == nil || w.hasWrongKey() {
		return nil
	}
	err := w.shipChanges(ctx)
	if err == nil && w.base != nil && !w.continues {
		wait.For(ctx.Done(), w.base.done)
	}
	return err
}

// isGenerationOver reports whether the next generation is due. A step of the clock ends at most one early, and
// a step by years ends none (see beginningOf).
func (w *lineWriter) isGenerationOver() bool {
	return w.hasBase && w.head.end.Reaches(w.baseNeeds) &&
		(w.segments >= maxSegments || w.cfg.Now().Sub(w.began) >= w.cfg.Generation)
}

// startSegment prepares w.segment for the objects after before.
func (w *lineWriter) startSegment(ctx context.Context, before *object) (add func(*sqlstore.Update) error) {
	w.segment.start(before)
	w.segment.store = func(o *object, content []byte) error {
		if err := w.storeObject(ctx, w.line, &w.folder, o, content); err != nil {
			return err
		}
		if w.segments, w.number = w.segments+1, o.number; o.kind.canContinue() {
			w.head = o
		}
		return nil
	}
	return w.segment.adder(kindPart)
}

// endSegment stores a segment from which any member can continue.
func (w *lineWriter) endSegment(k kind, end sqlstore.Cursor) error {
	mark, err := revisionMark(w.journal, end.Rev)
	if err != nil {
		return err
	}
	return w.segment.finish(k, end, mark)
}

// endIfLarge ends a segment at a good place, before it has to be cut at any.
func (w *lineWriter) endIfLarge(k kind, end sqlstore.Cursor) error {
	if !w.segment.isFull(7) {
		return nil
	}
	return w.endSegment(k, end)
}

// shipChanges ships all updates after the head.
func (w *lineWriter) shipChanges(ctx context.Context) error {
	end, changed := w.journal.End()
	if w.sendRecords {
		changed = end // the records then follow at the same cursor, and Summary reports no gap
	}
	if w.head.kind != kindGap && !w.head.end.Reaches(changed) {
		pause := func(at sqlstore.Cursor) error { return w.endIfLarge(kindChanges, at) }
		err := w.journal.Read(w.head.end, end, w.startSegment(ctx, w.head), pause)
		if errors.Is(err, sqlstore.ErrNotInJournal) {
			return w.shipGap(ctx)
		}
		if err == nil {
			err = w.endSegment(kindChanges, end)
		}
		if err != nil {
			return err
		}
	}
	if w.head.kind == kindGap || w.sendRecords {
		return w.shipGap(ctx)
	}
	return nil
}

// shipGap ships the rows after the head, and then all records.
func (w *lineWriter) shipGap(ctx context.Context) error {
	from, rev, add := w.head.end, w.cfg.Store.Rev(), w.startSegment(ctx, w.head)
	pause := func(rev int64) error { return w.endIfLarge(kindGap, sqlstore.Cursor{Rev: rev, Index: from.Index}) }
	if err := w.journal.Rows(from.Rev, rev, add, pause); err != nil {
		return err
	}
	end, _, err := w.journal.Records(ctx, add)
	if err != nil {
		return err
	}
	floor, now := min(w.cfg.Store.Floor(), end.Rev), w.cfg.Now()
	if err := w.journal.Rows(rev, end.Rev, add, func(int64) error { return nil }); err != nil {
		return err
	}
	// With this time, a restore to a later one has the records.
	if err := add(&sqlstore.Update{Kind: sqlstore.UpdateFloor, Rev: end.Rev, Time: now.UnixMilli(), Floor: floor}); err != nil {
		return err
	}
	return w.endSegment(kindGapEnd, end)
}

// beginAnew begins a chain that follows no segment. It stays in the generation, so that outages do not use up
// the retention.
func (w *lineWriter) beginAnew(ctx context.Context) error {
	if err := w.catchUp(ctx); err != nil {
		return err
	}
	generation := max(w.generation, 1)
	if w.isGenerationOver() || generation == w.fullGeneration {
		generation++
	}
	before := w.head
	end, _ := w.journal.End()
	err := w.begin(ctx, generation, objectID{}, end)
	if err == nil && before != nil {
		w.cfg.Logger.Warn("some revisions were compacted before they were backed up, so they cannot be restored; "+
			"uploading a new full backup",
			"from", before.end.Rev+1, "to", w.cfg.Store.Floor()-1)
	}
	return err
}

// begin ships a segment of kindBegin, which then needs a base.
func (w *lineWriter) begin(ctx context.Context, generation int, before objectID, end sqlstore.Cursor) error {
	w.stopBase()
	now := w.cfg.Now()
	if err := w.makeFolder(ctx, w.line.generationFolder(generation)); err != nil {
		return err
	}
	folder := w.folder
	if generation != w.generation {
		w.folder = folderUse{}
	}
	w.startSegment(ctx, &object{generation: generation, number: w.number, id: before})
	w.segment.next.earliest, w.segment.next.latest = now.UnixMilli(), now.UnixMilli()
	if err := w.endSegment(kindBegin, end); err != nil {
		w.folder = folder
		return err
	}
	if generation != w.generation {
		w.generation, w.began, w.segments = generation, now, 1
	}
	w.hasBase, w.baseID, w.continues = false, objectID{}, false
	w.isDamaged, w.fullGeneration = false, 0
	return nil
}

// revisionMark returns a number by which a member recognises a revision as its own; 0 if the revision has no
// rows, or is compacted. It tells nothing of keys and values but a hash of their lengths.
func revisionMark(j *sqlstore.Journal, rev int64) (mark uint32, _ error) {
	found := errors.New("found")
	err := j.Rows(rev-1, rev, func(u *sqlstore.Update) error {
		mark = max(crc32.ChecksumIEEE(fmt.Append(nil, u.Time, u.Row.Create, u.Row.Version, len(u.Row.Key), len(u.Row.Value))), 1)
		return found
	}, func(int64) error { return nil })
	if errors.Is(err, found) || errors.Is(err, sqlstore.ErrCompacted) {
		return mark, nil
	}
	return 0, err
}
