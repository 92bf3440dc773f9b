package raftlog

import "sync/atomic"

// diskError has the error of raft's newest write; nil if that succeeded. Only the goroutine that
// starts raft, and then raft's main goroutine, write it.
type diskError struct{ newest atomic.Pointer[error] }

// note records the result of a write.
func (f *diskError) note(err error) {
	if err == nil {
		f.newest.Store(nil)
		return
	}
	f.newest.Store(&err)
}

func (f *diskError) err() error {
	if p := f.newest.Load(); p != nil {
		return *p
	}
	return nil
}
