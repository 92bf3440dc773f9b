// Package releases answers: which releases must the current program work with?
package releases

// Release is a released limpet. programs.Released builds it from its commit.
type Release struct {
	Version string
	Commit  string
}

// All has the releases in the table of formats in docs/schema.md, the oldest first.
var All = []Release{
	{"v0.1.0", "babf9ea"},
	{"v0.2.0", "4c69d43"},
	{"v0.3.0", "37384db3"},
	{"v0.4.0", "8f221bcd"},
	{"v0.5.0", "4de6dff0"},
	{"v0.6.0", "c7d293bd"},
	{"v0.7.0", "3171d162"},
	{"v0.8.0", "e73e65a4"},
	{"v0.9.0", "1fc59cb1"},
	{"v0.10.0", "0d2a7ff4"},
	{"v0.11.0", "82d3c013"},
}

// LastTwo returns the releases that tests compare with, or mix with the current program. The older one is first.
func LastTwo() []Release { return All[len(All)-2:] }

// Last returns the newest release.
func Last() Release { return All[len(All)-1] }
