package memory

import (
	"math"
	"testing"
)

// TestPlanFitsTheHeap checks that all parts can be full at once.
func TestPlanFitsTheHeap(t *testing.T) {
	for _, limit := range []int64{32 << 20, 48 << 20, 128 << 20, 1 << 30, 64 << 30, math.MaxInt64} {
		p := PlanFor(limit)
		sum := p.Keys + p.Requests + p.Answers + p.Connections + p.Store
		if heap := heapLimit(limit, usualOutside); sum <= 0 || sum+runtimeBytes/2 > heap || heap >= limit {
			t.Errorf("limit %d: the parts take %d, and the heap may have %d", limit, sum, heap)
		}
	}
}
