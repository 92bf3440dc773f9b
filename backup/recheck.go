package backup

import (
	"context"
	"strings"
	"time"
)

// A member stops trying when another one ships. Its last error would then outlast a repair of the place. So it probes
// the place, until that works or forgetFailure has passed.

// recheckPlace ends the error of a member that does not ship, if the member can use the place of the one that does.
func (w *lineWriter) recheckPlace(ctx context.Context) {
	var head string
	var isWanted bool
	w.locked(func() {
		head = w.headOfOthers
		isWanted = w.state.Error != "" && !w.probeMisled
	})
	now := w.cfg.Now()
	if !isWanted || head == "" || now.Sub(w.recheckedAt).Abs() < w.slowRetry() {
		return
	}

	w.recheckedAt = now
	if w.tryPlaceOfOthers(ctx, head) != nil {
		return // the state still has the error of the last upload
	}
	w.locked(func() {
		w.state.Error = ""
		w.errorEndedAt = time.Now()
	})
}

// tryPlaceOfOthers reads an object that another member has shipped, and writes one byte beside it. The read comes
// first, so that nothing is written to another disk.
func (s *Shipper) tryPlaceOfOthers(ctx context.Context, object string) error {
	if err := s.checkKey(); err != nil {
		return err
	}
	if err := s.probePath(ctx, object); err != nil {
		return err
	}

	lineFolder, _, _ := strings.Cut(object, "/")
	return s.writeProbe(ctx, lineFolder)
}
