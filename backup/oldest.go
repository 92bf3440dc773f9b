package backup

import (
	"context"

	"limpet/internal/wait"
)

// noteOldest puts the time of the oldest whole base into the state. older has the generations that the retention
// keeps before the newest one, whose objects are t. It lists an older one only if the known base has gone, which is
// usually once a generation. If that list fails, the state stays. It returns false only if there is surely no base.
func (w *lineWriter) noteOldest(ctx context.Context, older []int, t tree) (mayHaveBase bool) {
	ctx, cancel := wait.WhileProgress(ctx, writeTimeout) // segments wait meanwhile
	defer cancel()
	isKept := w.oldest != nil && len(older) > 0 && w.oldest.generation >= older[0]
	if isKept && w.probe(ctx, w.oldest) == nil {
		return true
	}
	for _, generation := range older {
		found, err := listObjects(ctx, w.cfg.Place, w.line, generation)
		if err != nil {
			return true
		}
		if objects := newTree(found.objects); objects.firstWithBase() != nil {
			t = objects
			break
		}
	}
	w.oldest = t.firstWithBase()
	ms := int64(0)
	for o := w.oldest; o != nil && ms == 0; o = t.parent(o) { // a segment without rows has no time
		ms = o.latest
	}
	w.locked(func() {
		w.state.OldestMs, w.state.OldestHasOtherKey = ms, ms != 0 && w.oldest.key != w.cfg.Key.Tag()
		w.state.OldestIsPlain = w.state.OldestHasOtherKey && w.oldest.key == 0
	})
	return w.oldest != nil
}

// firstWithBase returns the oldest segment that a whole base follows, or nil.
func (t tree) firstWithBase() *object {
	for _, o := range t.sorted() {
		if o.kind != kindBase {
			continue
		}
		if _, segment := t.base(o); segment != nil {
			return segment
		}
	}
	return nil
}
