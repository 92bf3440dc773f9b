package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"limpet/internal/wait"
)

// Copies of a data directory have the same IDs. A member that finds the work of a copy in its line leaves that line as
// it is, and begins the next history of its cluster ID.

// Lineage says which line a member ships to, and where that comes from. The member keeps it across restarts. Lines are
// spelled as by Line.Cluster.
type Lineage struct {
	Line string // empty: not known yet
	From string // the line that it replaces, such as by a restore; may be empty
	Left string // the line that the member had to leave, or its successor; empty after Accept
	// IsOlder means that Left had changes that the member lacks. Otherwise it had a second writer.
	IsOlder bool

	// These let a loss of all restore points be noticed and reported after a restart, see loss.go.
	BasePlace string // Config.FullPlace; the other three are only about that place
	Base      string // an object of a base that the place has had
	LostBase  string
	LostAtMs  int64
}

// Lineage returns the current lineage.
func (s *Shipper) Lineage() (l Lineage) {
	s.locked(func() { l = s.lineage })
	return l
}

// changeLineage returns an error if the change is only in memory.
func (s *Shipper) changeLineage(change func(*Lineage)) error {
	var before, after Lineage
	s.locked(func() {
		before = s.lineage
		change(&s.lineage)
		after = s.lineage
	})
	if before.Line != "" && before.Line != after.Line {
		s.forgetFiles()
	}
	if before == after || s.cfg.SaveLineage == nil {
		return nil
	}
	return s.cfg.SaveLineage()
}

// followLine makes line this member's own, unless it has a later history.
func (s *Shipper) followLine(line lineName) {
	_ = s.changeLineage(func(l *Lineage) { // else the next start finds the line again
		own := parseLine(l.Line)
		if line.cluster != 0 && (line.cluster != own.cluster || line.history > own.history) {
			l.Line = line.String()
		}
	})
}

// ownLine returns the line of this member, which may not exist yet.
func (s *Shipper) ownLine(ctx context.Context) (lineName, error) {
	if own := parseLine(s.Lineage().Line); own.cluster == s.cfg.Cluster() {
		return own, nil
	}
	return s.newestLine(ctx)
}

// Compare finds out whether the line of a sole member has changes that the member lacks. Call it before Run, and before
// clients can write. After an error, Run finds that out when the place answers.
func (s *Shipper) Compare(ctx context.Context) error {
	s.startRev.Store(s.cfg.Store.Rev())
	_, _, _, err := newLineWriter(s).findOwnTip(ctx)
	return err
}

// Accept clears State.LostAtMs and Lineage.Left. The member's line then replaces Left, unless the other writer could
// be mistaken for this cluster.
func (s *Shipper) Accept() error {
	hadLoss := s.endLoss()
	if s.Lineage().Left == "" {
		if hadLoss {
			return s.storeLoss()
		}
		return errors.New("nothing to accept on this member: " +
			"run the command on the node for which limpet doctor reports data-older, second-writer or backup-lost")
	}

	defer s.locked(func() { s.stale = true }) // the next list notes From in the place
	return s.changeLineage(func(l *Lineage) {
		l.LostBase, l.LostAtMs = "", 0
		if l.IsOlder || s.cfg.Name != "" {
			l.From = l.Left
		}
		l.Left, l.IsOlder = "", false
	})
}

// leaveIfForeign moves this member to a new line if a copy has shipped to that of found, whose generation has the
// objects t, or if a restore has replaced it.
func (w *lineWriter) leaveIfForeign(ctx context.Context, found tip, t tree) (left bool, _ error) {
	isForeign, err := w.hasForeignBranch(ctx, t)
	if rev := w.startRev.Load(); rev != 0 && rev < found.head.end.Rev {
		isForeign = true // also if the revision is compacted by now
	}
	hasShipped := w.head != nil && t[w.head.id] != nil && !w.sendRecords
	// The label was written before the head, so this is not an older copy of the place.
	lostLabel := hasShipped && w.hasPutLabel && found.label.Process != w.process
	hasTwin := lostLabel && w.cfg.Alone() && found.label.Member == w.cfg.Member
	successor := ""
	if w.head == nil && (isForeign || w.cfg.Alone()) { // once after a start
		successor = w.findSuccessor(ctx, found)
	}
	if err != nil || !isForeign && !hasTwin && successor == "" {
		return false, err
	}
	ctx, cancel := wait.WhileProgress(ctx, writeTimeout)
	defer cancel()
	next, err := w.newestLine(ctx)
	if err != nil {
		return false, err
	}
	next.history++
	w.locked(func() { w.state.Revision = 0 })
	_ = w.changeLineage(func(l *Lineage) { // else the next start finds the same again
		l.Line = next.String()
		if !l.IsOlder { // else the missing changes are in the line that was left first
			l.Left, l.IsOlder = found.line.String(), !hasShipped && !namesDiffer(w.cfg.Name, found.label.Name)
		}
		l.Left = cmp.Or(successor, l.Left)
	})
	return true, nil
}

// findSuccessor returns the last cluster that has replaced the line of found at its present end; empty if it finds
// none. Errors are ignored, since the folders of other clusters must not stop this backup.
func (w *lineWriter) findSuccessor(ctx context.Context, found tip) (successor string) {
	ctx, cancel := wait.WhileProgress(ctx, writeTimeout)
	defer cancel()
	lines, _ := readableLines(ctx, w.cfg.Place)
	mostReplaced := 0
	for _, l := range lines {
		replaces := l.name.cluster != found.line.cluster && l.replaced[found.line.String()] >= found.head.end.Rev
		hasOwnName := l.label.Name == "" || l.label.Name == w.cfg.Name
		isLater := len(l.replaced) > mostReplaced && l.label.OlderThan == ""
		if replaces && hasOwnName && isLater && l.list(ctx) == nil && l.HasChanges() {
			successor, mostReplaced = l.Cluster(), len(l.replaced)
		}
	}
	return successor
}

// hasForeignBranch reports whether a branch in t ends with a change that this member does not have.
func (w *lineWriter) hasForeignBranch(ctx context.Context, t tree) (bool, error) {
	ends := maps.Clone(t)
	for id, o := range t {
		if o.kind.canContinue() {
			delete(ends, o.before)
		} else {
			delete(ends, id)
		}
	}
	for _, o := range ends {
		if ours, err := w.isOwnHistory(ctx, o); !ours || err != nil {
			return true, err
		}
	}
	return false, nil
}
