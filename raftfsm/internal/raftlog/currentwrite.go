package raftlog

import (
	"sync/atomic"
	"time"
)

// currentWrite times what raft's main goroutine is writing: entries, the term, a vote, or the removal of entries.
type currentWrite struct {
	began atomic.Pointer[time.Time] // nil between writes
	end   atomic.Pointer[Position]  // see WritingUpTo

	hangsAfter time.Duration
	hangTimer  *time.Timer // nil unless OnHang was called
}

// OnHang makes the log call f on a goroutine of its own whenever a write has run for the given time. It must be called
// before raft starts.
func (l *Log) OnHang(after time.Duration, f func()) {
	l.current.hangsAfter, l.current.hangTimer = after, time.AfterFunc(after, f)
	l.current.hangTimer.Stop()
}

// CurrentWriteTime returns for how long the current write has run; 0 if there is none.
func (l *Log) CurrentWriteTime() time.Duration {
	if began := l.current.began.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

// WritingUpTo returns the last entry of the newest write of entries, which may still run; zero if there was none.
func (l *Log) WritingUpTo() Position {
	if end := l.current.end.Load(); end != nil {
		return *end
	}
	return Position{}
}

// WriteHangs reports whether the current write has run for the time of OnHang, which must have been called.
func (l *Log) WriteHangs() bool { return l.CurrentWriteTime() >= l.current.hangsAfter }

// timed calls write as the current write, after Hooks.BeforeWrite.
func (l *Log) timed(write func() error) error {
	began := time.Now()
	l.current.began.Store(&began)
	defer l.current.began.Store(nil)
	if timer := l.current.hangTimer; timer != nil {
		timer.Reset(l.current.hangsAfter)
		defer timer.Stop()
	}
	if l.Hooks.BeforeWrite != nil {
		if err := l.Hooks.BeforeWrite(); err != nil {
			return err
		}
	}
	return write()
}
