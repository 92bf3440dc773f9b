package sqlstore

import (
	"slices"
	"sort"
)

// idRuns has the IDs of the rows from the compaction floor on. By it, a scan of the history knows how many rows it
// must find. IDs at equal distances share a run of 24 bytes: revisions of one row, or the rows of one revision.
// memState.mu guards it.
type idRuns struct {
	runs  []idRun // ascending
	last  ID      // the ID that was added last
	count int64   // number of all IDs that were added
}

type idRun struct {
	first  ID
	step   ID    // distance between its IDs; 0 while it has only one
	before int64 // number of IDs that were added before first
}

// add adds an ID, which must be above all others.
func (x *idRuns) add(id ID) {
	n := len(x.runs)
	if n > 0 && x.runs[n-1].step == 0 {
		x.runs[n-1].step = id - x.last
	}
	if n == 0 || x.runs[n-1].step != id-x.last {
		x.runs = append(x.runs, idRun{first: id, before: x.count})
	}
	x.last = id
	x.count++
}

// between returns the number of IDs in [lo, hi).
func (x *idRuns) between(lo, hi ID) int64 { return max(x.below(hi)-x.below(lo), 0) }

// below returns the number of IDs below id, with those that were dropped.
func (x *idRuns) below(id ID) int64 {
	next := sort.Search(len(x.runs), func(i int) bool { return x.runs[i].first >= id })
	end := x.count
	if next < len(x.runs) {
		end = x.runs[next].before
	}
	if next == 0 || x.runs[next-1].step == 0 {
		return end
	}
	run := x.runs[next-1]
	return min(run.before+int64((id-run.first-1)/run.step)+1, end)
}

// dropBelow removes the runs that have only IDs below id.
func (x *idRuns) dropBelow(id ID) {
	next := sort.Search(len(x.runs), func(i int) bool { return x.runs[i].first > id })
	if next > 1 {
		x.runs = slices.Clone(x.runs[next-1:])
	}
}
