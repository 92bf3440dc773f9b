package memory

import (
	"fmt"
	"math"
	"os"
	"strings"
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

// TestPlanIsDocumented compares the table in the manual with PlanFor.
func TestPlanIsDocumented(t *testing.T) {
	manual, err := os.ReadFile("../../docs/memory.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := make([]string, 5)
	for _, mib := range []int64{64, 128, 256, 1024} {
		p := PlanFor(mib << 20)
		for i, bytes := range []int64{p.Keys, p.Requests, p.Answers, p.Connections, p.Store} {
			rows[i] += fmt.Sprintf("| %.0f ", float64(bytes)/(1<<20))
		}
	}
	for _, row := range rows {
		if !strings.Contains(string(manual), row+"|\n") {
			t.Errorf("docs/memory.md has no row that ends with %s|", row)
		}
	}
}
