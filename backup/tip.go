package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"limpet/internal/wait"
	"limpet/sqlstore"
)

const (
	// listTimeout is how long the list of a generation may be without progress.
	listTimeout = 30 * time.Second
	// maxClockStep is longer than a board is usually off.
	maxClockStep = 365 * 24 * time.Hour
)

// tip describes the end of a line. It is read from the place, and never stored on the member's disk.
type tip struct {
	line       lineName
	generation int       // 0: the line is empty
	began      time.Time // of the generation
	segments   int       // in the generation
	number     int64     // of the newest segment
	head       *object   // the segment to continue; nil: a new chain must begin
	folder     folderUse // for the next segment
	marks      []checkMark
	label      label
	labelErr   error // why the label could not be read

	hasBase     bool            // a base of this generation leads to the head
	baseNeeds   sqlstore.Cursor // it can be restored when the head has reached this
	baseID      objectID        // of its last object
	baseSegment *object         // that it follows
	baseLargest *object         // of its objects
	continues   bool            // the generation before leads to the head
}

// list finds the tip in the place, and starts to remove old generations.
func (w *lineWriter) list(ctx context.Context) error {
	if err := w.checkKey(); err != nil {
		return err
	}
	found, t, older, err := w.findOwnTip(ctx)
	if err != nil {
		return err
	}
	w.startRev.Store(0)
	if found.head != nil {
		switch {
		case found.head.key != w.cfg.Key.Tag(), w.isDamaged, found.generation == w.fullGeneration:
			found.head = nil
		case w.sendRecords && w.cfg.Store.Floor() == found.head.end.Rev+1:
			found.head = nil // the rows after it are there, but it cannot be recognised any more
		}
	}
	ancestors := found.findBase(t)
	if found.continues && !found.hasBase {
		if found.continues, err = w.hasOlderBase(ctx, found, t, older); err != nil {
			return err
		}
	}
	w.noteLosses(found, t)
	if w.base != nil && (found.hasBase || !ancestors[w.base.follows]) {
		w.stopBase()
	}
	w.tip, w.mustList, w.listedAt = found, false, time.Now()
	w.lookedAt = w.cfg.Now()
	w.noteChecks()
	var hasWarned bool
	w.locked(func() { hasWarned = w.warnings[warnOtherCluster] != "" })
	if hasWarned || w.cfg.IsNew && w.generation == 0 {
		w.warnOfOtherClusters(ctx)
	}
	if w.cfg.OnList != nil {
		w.cfg.OnList()
	}
	keep := w.cfg.Retention
	if w.hasBase && w.head.kind.isWhole() && w.head.end.Reaches(w.baseNeeds) {
		keep--
	}
	excess := max(len(older)-keep, 0)
	mayHaveBase := w.noteOldest(ctx, older[excess:], t)
	w.noteMissingBases(ctx, mayHaveBase || excess > 0) // the excess generations were not listed
	// A base that the disk has no room for must not keep the older generations from making room.
	keepsBase := w.oldest != nil && slices.Contains(older[excess:], w.oldest.generation)
	leavesBase := w.hasBase || w.continues || keepsBase
	if excess > 0 && leavesBase && w.damagedBases == 0 { // after a failed check, any one may be the last good one
		w.startPruning(ctx, older[:excess])
	}
	w.followLine(w.line)
	w.updateLabel(ctx)
	return nil
}

// findOwnTip is findTip with the label. If the member has to leave its line, the tip is that of a new one.
func (w *lineWriter) findOwnTip(ctx context.Context) (found tip, t tree, older []int, err error) {
	var shipped int64 // must be known before the list begins
	w.locked(func() { shipped = w.shippedByOthers })
	found, t, older, err = w.findTip(ctx)
	if err = cmp.Or(err, w.checkSharedPlace(found, shipped)); err != nil {
		return tip{}, nil, nil, err
	}
	found.label, found.labelErr = readLabel(ctx, w.cfg.Place, found.line)
	if found.head == nil {
		return found, t, older, nil
	}
	if found.head.key != 0 && w.cfg.Key.Tag() == 0 {
		return tip{}, nil, nil, fmt.Errorf("the backup in %s is encrypted, "+
			"but this member has no --backup-public-key: set that flag, or choose another destination", w.cfg.Place)
	}
	if left, err := w.leaveIfForeign(ctx, found, t); left || err != nil {
		return tip{line: parseLine(w.Lineage().Line)}, nil, nil, err
	}
	return found, t, older, nil
}

// hasOlderBase reports whether a base of the generation before leads to the head. t has the objects of the head's
// generation.
func (w *lineWriter) hasOlderBase(ctx context.Context, found tip, t tree, older []int) (bool, error) {
	if len(older) == 0 {
		return false, nil
	}
	ctx, cancel := wait.WhileProgress(ctx, listTimeout)
	defer cancel()
	before, err := listObjects(ctx, w.cfg.Place, found.line, older[len(older)-1])
	both := newTree(before.objects)
	maps.Copy(both, t)
	found.findBase(both)
	return found.hasBase, err
}

// findTip returns the tip without its base, the objects of its generation, and the generations before.
func (w *lineWriter) findTip(ctx context.Context) (found tip, t tree, older []int, err error) {
	ctx, cancel := wait.WhileProgress(ctx, listTimeout)
	defer cancel()
	short, cancel := wait.WhileProgress(ctx, writeTimeout)
	defer cancel()
	if found.line, err = w.ownLine(short); err != nil {
		return tip{}, nil, nil, err
	}
	if older, found.marks, err = listGenerations(short, w.cfg.Place, found.line); err != nil {
		return tip{}, nil, nil, err
	}
	for i, generation := range slices.Backward(older) {
		all, err := listObjects(ctx, w.cfg.Place, found.line, generation)
		if err != nil {
			return tip{}, nil, nil, err
		}
		t = newTree(all.objects)
		if found.findHead(t); found.head != nil { // a crash may have left an empty folder
			now := w.cfg.Now()
			found.began = beginningOf(t, now, w.cfg.Generation+maxClockStep)
			if found.began.After(now) { // the clock was wrong then, or is now
				if found.began = now; found.generation == w.generation && w.began.Before(now) {
					found.began = w.began
				}
			}
			found.folder = newestFolder(t)
			return found, t, older[:i], nil
		}
	}
	return found, nil, nil, nil
}

// newestLine returns the last history of this cluster, which may not exist yet.
func (s *Shipper) newestLine(ctx context.Context) (lineName, error) {
	newest := lineName{s.cfg.Cluster(), 1}
	lines, err := listLines(ctx, s.cfg.Place)
	for _, l := range lines {
		if l.cluster == newest.cluster {
			newest = l
		}
	}
	return newest, err
}

func (p *tip) findHead(t tree) {
	for _, o := range t.sorted() {
		if o.kind.isSegment() {
			p.segments, p.number = p.segments+1, o.number
		}
		if o.kind.canContinue() && (p.head == nil || compareEnds(o, p.head) > 0) {
			p.head, p.generation = o, o.generation
		}
	}
}

// beginningOf returns when the generation with the objects t began, by a clock that now shows now. A step of more than
// maxStep between its segments, or after the last one, counts as a change of the clock, not as time.
func beginningOf(t tree, now time.Time, maxStep time.Duration) (began time.Time) {
	var last time.Time
	advance := func(at time.Time) {
		if at.Sub(last).Abs() > maxStep { // also for the first segment
			began = at.Add(began.Sub(last))
		}
		last = at
	}
	for _, o := range t.sorted() {
		if o.kind.isSegment() && o.latest > 0 {
			advance(time.UnixMilli(o.latest))
		}
	}
	advance(now)
	return began
}

// findBase returns the head and the segments that lead to it.
func (p *tip) findBase(t tree) (ancestors map[objectID]bool) {
	ancestors = make(map[objectID]bool)
	for _, o := range t.ancestors(p.head) {
		ancestors[o.id] = true
		p.continues = o.kind == kindBegin && o.before != objectID{}
	}
	for _, o := range t.sorted() {
		if o.kind != kindBase {
			continue
		}
		if objects, segment := t.base(o); segment != nil && ancestors[segment.id] && (!p.hasBase || p.baseNeeds.Reaches(o.end)) {
			p.hasBase, p.baseNeeds, p.baseID, p.baseSegment = true, o.end, o.id, segment
			p.baseLargest = slices.MaxFunc(objects, func(a, b *object) int { return cmp.Compare(a.bytes, b.bytes) })
		}
	}
	return ancestors
}

// isOwnHistory reports whether the store has passed the end of a segment, as far as that can be told.
func (w *lineWriter) isOwnHistory(ctx context.Context, o *object) (bool, error) {
	if end, _ := w.journal.End(); !end.Reaches(o.end) {
		if err := w.catchUp(ctx); err != nil {
			return false, err
		}
		if end, _ = w.journal.End(); !end.Reaches(o.end) {
			return false, nil
		}
	}
	mark, err := revisionMark(w.journal, o.end.Rev)
	return mark == o.mark || mark == 0 || o.mark == 0, err
}
