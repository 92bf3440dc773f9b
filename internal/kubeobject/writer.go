package kubeobject

import (
	"slices"
	"time"
)

const (
	// maxEntryAge is how far the time of a new entry may be from that of its write. Two clocks are involved. An older
	// entry is part of an earlier value that a revert or a copy has written.
	maxEntryAge = time.Minute
	// entryResolution is the resolution of an entry's time.
	entryResolution = time.Second
)

// Write is one put of a key.
type Write struct {
	Before, After *Object // nil: the value is no object; Before is also nil if it is not known
	IsCreation    bool
	UnixMilli     int64
}

// Writer returns the entry of the program that has made the write. It returns the zero Entry if that is not known.
//
// The writer is the manager of the only new entry. The start of a deletion and the removal of a field add no entry.
// kubectl scale adds one without a time, so that entry counts if the replicas have changed.
func (w Write) Writer() Entry {
	writer, _ := w.findWriter()
	return writer
}

// LikelyManager returns the manager of Writer. If no entry is new, it guesses that a manager has written twice within
// a second, which leaves its entry as it is. That is good enough to group writes, but not to blame a program.
func (w Write) LikelyManager() string {
	writer, mayGuess := w.findWriter()
	if !mayGuess {
		return writer.Manager
	}
	for _, e := range slices.Backward(w.After.entries) {
		if e.Subresource == "" && w.ageOf(e) <= entryResolution {
			return e.Manager
		}
	}
	return ""
}

// findWriter also reports whether the write is an update without any new entry.
func (w Write) findWriter() (writer Entry, noneIsNew bool) {
	if w.After == nil || w.beginsDeletion() {
		return Entry{}, false
	}

	isScaled := w.Before != nil && w.Before.replicas != w.After.replicas
	var added []Entry
	for _, e := range w.After.entries {
		if isScaled && e.Subresource == "scale" {
			return e, false
		}
		if w.mayBeNew(e) {
			added = append(added, e)
		}
	}

	if len(added) == 1 && w.ageOf(added[0]) <= maxEntryAge {
		return added[0], false
	}
	return Entry{}, len(added) == 0
}

func (w Write) beginsDeletion() bool {
	return w.After.isBeingDeleted && (w.Before == nil || !w.Before.isBeingDeleted)
}

// mayBeNew reports whether the write may have added or renewed e. It ignores the fields of an entry, since these also
// change when another manager takes one over.
func (w Write) mayBeNew(e Entry) bool {
	if w.IsCreation {
		return true
	}
	if w.Before == nil { // only the time can tell
		return e.Time.IsZero() || w.ageOf(e) <= 2*entryResolution
	}
	return !slices.ContainsFunc(w.Before.entries, func(old Entry) bool {
		return old.Manager == e.Manager && old.Subresource == e.Subresource && old.Time.Equal(e.Time)
	})
}

func (w Write) ageOf(e Entry) time.Duration { return time.UnixMilli(w.UnixMilli).Sub(e.Time).Abs() }
