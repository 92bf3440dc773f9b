package sim

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"limpet/testtime"
)

func TestLeftGoroutinesAreFound(t *testing.T) {
	Run(t, func(t *testing.T, _ *Network) {
		end := make(chan struct{})
		defer close(end)
		go func() { <-end }()
		synctest.Wait()
		if left := leftGoroutines(ownBubble()); len(left) != 1 {
			t.Errorf("got %d stacks, want one:\n%s", len(left), strings.Join(left, "\n\n"))
		}
	})
}

func TestWaitForAMutexIsFound(t *testing.T) {
	var mu sync.Mutex
	mu.Lock()
	bubbles := make(chan string, 1)
	var outside sync.WaitGroup
	outside.Go(func() {
		defer mu.Unlock()
		bubble := <-bubbles
		testtime.Until(t, "the stack that waits for the mutex", func() bool {
			blockers := clockBlockers(stacksOf(bubble))
			return len(blockers) == 1 && strings.Contains(blockers[0], "TestWaitForAMutexIsFound")
		})
	})
	Run(t, func(*testing.T, *Network) {
		bubbles <- ownBubble()
		mu.Lock()
		defer mu.Unlock()
	})
	outside.Wait()
}
