package wait

import "sync"

// Spare lets a loop give its jobs to a few further goroutines. The loop owns them, and calls Wait before it ends.
type Spare struct {
	sync.WaitGroup
	busy chan struct{} // has a value for each goroutine
}

// NewSpare returns a Spare with up to n goroutines.
func NewSpare(n int) *Spare { return &Spare{busy: make(chan struct{}, n)} }

// Run starts job on a goroutine, if that is wanted and one is free. Otherwise it runs job itself.
func (s *Spare) Run(wantsGoroutine bool, job func()) {
	if wantsGoroutine {
		select {
		case s.busy <- struct{}{}:
			s.Go(func() {
				job()
				<-s.busy
			})
			return
		default:
		}
	}
	job()
}
