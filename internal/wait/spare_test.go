package wait_test

import (
	"testing"

	"limpet/internal/wait"
)

func TestSpareRunsAJobItselfUnlessAGoroutineIsWantedAndFree(t *testing.T) {
	spare, release := wait.NewSpare(2), make(chan struct{})
	ownJobs := 0 // without a lock: only this goroutine may count
	spare.Run(false, func() { ownJobs++ })
	for range 2 {
		spare.Run(true, func() { <-release })
	}
	spare.Run(true, func() { ownJobs++ })
	if ownJobs != 2 {
		t.Errorf("the caller has run %d jobs, want 2", ownJobs)
	}

	close(release)
	spare.Wait()
	release = make(chan struct{})
	spare.Run(true, func() { <-release }) // a goroutine is free again
	close(release)
	spare.Wait()
}
