package invariants

import "testing"

func TestBrokenInvariantPanicsWithBothSides(t *testing.T) {
	for _, tc := range []struct {
		check func()
		want  any
	}{
		{func() { AtMost("a <= b", 2, 2) }, nil},
		{func() { AtMost("a <= b", 3, 2) }, "broken invariant: a <= b: 3 > 2"},
		{func() { Equal("a == b", "x", "x") }, nil},
		{func() { Equal("a == b", "x", "y") }, "broken invariant: a == b: x != y"},
	} {
		if got := panicOf(tc.check); got != tc.want {
			t.Errorf("got panic %v, want %v", got, tc.want)
		}
	}
}

func TestShippedBinaryChecksNothing(t *testing.T) {
	Enabled = false
	defer func() { Enabled = true }()
	large := int64(1 << 40) // small numbers become interfaces without an allocation
	allocs := testing.AllocsPerRun(10, func() {
		AtMost("a <= b", large, 0)
		Equal("a == b", large, 0)
	})
	if allocs != 0 {
		t.Errorf("got %v allocations, want none", allocs)
	}
}

func panicOf(f func()) (value any) {
	defer func() { value = recover() }()
	f()
	return nil
}
