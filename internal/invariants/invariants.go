// Package invariants answers whether a condition that the code relies on holds, in test builds only.
//
// Under go test a broken invariant panics with both sides of the condition. In the shipped binary a check costs
// one branch and allocates nothing. Its arguments are still evaluated: put costly ones under "if Enabled".
package invariants

import (
	"cmp"
	"fmt"
	"testing" // hashicorp/raft links it into the binary anyway
)

// Enabled is true in binaries that go test has built.
var Enabled = testing.Testing()

// AtMost checks that a <= b. The rule names both sides, as in "durable index <= applied index".
func AtMost[T cmp.Ordered](rule string, a, b T) {
	if Enabled && a > b {
		panic(fmt.Sprintf("broken invariant: %s: %v > %v", rule, a, b))
	}
}

// Equal checks that a == b.
func Equal[T comparable](rule string, a, b T) {
	if Enabled && a != b {
		panic(fmt.Sprintf("broken invariant: %s: %v != %v", rule, a, b))
	}
}
