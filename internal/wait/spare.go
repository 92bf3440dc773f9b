package wait

import (
	"sync"
	"time"
)

// Spare lets the jobs of a loop overlap, if they mostly wait. The loop owns the goroutines, and calls Wait at its end.
type Spare struct {
	sync.WaitGroup
	busy    chan struct{} // has a value for each goroutine
	longJob time.Duration
}

// NewSpare returns a Spare with up to n goroutines, for jobs that take longJob or more.
func NewSpare(n int, longJob time.Duration) *Spare {
	return &Spare{busy: make(chan struct{}, n), longJob: longJob}
}

// Run runs a job that will probably take so long. It waits for a short job. It waits only for one n-th of a long one,
// so that the jobs of a busy loop begin at even intervals.
func (s *Spare) Run(takes time.Duration, job func()) {
	if takes < s.longJob {
		job()
		return
	}

	s.busy <- struct{}{}
	done := make(chan struct{})
	s.Go(func() {
		defer close(done)
		job()
		<-s.busy
	})
	Sleep(done, takes/time.Duration(cap(s.busy)))
}
