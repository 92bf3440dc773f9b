package backup

import (
	"context"
	"strings"
	"time"
)

// A member fills an emptied place again by itself, so the backup is soon up to date. But the states before that cannot
// be restored any more, and the operator must learn of it.

// loss records that a list showed no base in a line that had one. The zero value means that nothing was lost.
type loss struct {
	at   time.Time
	base string // an object from before the loss; if it is back, the disk was only unmounted or exchanged
}

// noteMissingBases records or ends a loss. mayHaveBase is false if no generation has a base.
func (w *lineWriter) noteMissingBases(ctx context.Context, mayHaveBase bool) {
	var known, lost string
	w.locked(func() { known, lost = w.knownBase, w.loss.base })

	if mayHaveBase {
		if lost != "" && w.probePath(ctx, lost) == nil {
			w.endLoss()
		}
		return
	}
	if !strings.HasPrefix(known, w.line.folder()+"/") { // the line is new
		return
	}

	w.locked(func() {
		w.loss = loss{at: time.Now(), base: known}
		w.knownBase, w.state.HeadObject, w.state.BaseObject = "", "", ""
	})
}

// endLoss reports whether there was a loss.
func (s *Shipper) endLoss() (hadLoss bool) {
	s.locked(func() {
		hadLoss = s.lostAtMsLocked() != 0
		s.loss = loss{}
	})
	return hadLoss
}

// lostAtMsLocked returns State.LostAtMs. A loss ends when the retention would have removed what was lost.
func (s *Shipper) lostAtMsLocked() int64 {
	if s.loss.at.IsZero() || int64(time.Since(s.loss.at)/s.cfg.Generation) >= int64(s.cfg.Retention) {
		return 0
	}
	return s.loss.at.UnixMilli()
}

// followBaseLocked notes the base that another member has in the place. So this member can notice a loss when it
// takes over.
func (s *Shipper) followBaseLocked(base string) {
	if base == "" {
		return
	}

	s.knownBase = base
	if base == s.loss.base {
		s.loss = loss{}
	}
}

// storeBaseEvery limits how often a newer base alone is worth a write to the member's disk.
const storeBaseEvery = time.Hour

// storeLoss copies the known base and the loss into the lineage.
func (s *Shipper) storeLoss() error {
	return s.changeLineage(func(l *Lineage) {
		next := *l
		next.Base, next.LostBase, next.LostAtMs = s.knownBase, s.loss.base, s.lostAtMsLocked()
		if next.Base != "" {
			next.BasePlace = s.cfg.FullPlace
		}

		isOnlyNewer := l.Base != "" && next.BasePlace == l.BasePlace && next.LostAtMs == l.LostAtMs
		canWait := isOnlyNewer && time.Since(s.baseStoredAt) < storeBaseEvery
		if next == *l || canWait {
			return
		}
		*l = next
		s.baseStoredAt = time.Now()
	})
}

// loadLoss is the reverse of storeLoss, for a new shipper.
func (s *Shipper) loadLoss() {
	l := s.lineage
	if l.BasePlace != s.cfg.FullPlace {
		return
	}

	s.knownBase = l.Base
	if l.LostAtMs != 0 {
		s.loss = loss{at: time.UnixMilli(l.LostAtMs), base: l.LostBase}
	}
}
