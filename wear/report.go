package wear

import (
	"bytes"
	"cmp"
	"slices"
	"time"
)

const (
	day = 24 * time.Hour
	// minShare is the part of the load up to which a prefix is reported with its parent.
	minShare = 0.002
	// maxNamed bounds the prefixes that a report names.
	maxNamed = 20
)

// Rate is what is written in a day.
type Rate struct {
	BytesPerDay float64 `json:"bytes_per_day"`
	SyncsPerDay float64 `json:"syncs_per_day"`
}

// Layer is a part of a member that writes to the disk.
type Layer struct {
	Name    string `json:"name"`
	Meaning string `json:"meaning"`
	Rate
}

// Prefix is what the changes of some keys cause in all layers.
type Prefix struct {
	Prefix       []byte  `json:"prefix"` // empty: all others
	WritesPerDay float64 `json:"writes_per_day"`
	Rate
}

// Report is what a member has written in the last day, or since its start, scaled to one day.
type Report struct {
	Seconds  float64  `json:"seconds"` // the measured time
	Total    Rate     `json:"total"`
	Layers   []Layer  `json:"layers"`
	Prefixes []Prefix `json:"prefixes"` // largest first
	Findings []string `json:"findings"` // sentences: what causes most, and what to do
}

// Report returns the rates. It names a prefix only if mayRead is true for it, which must mean that the caller may
// read all keys that begin with it. If mayRead is nil, it names none.
func (m *Meter) Report(mayRead func(prefix []byte) bool) *Report {
	sums, prefixes, measured := m.lastDay()
	perDay := day.Seconds() / max(measured.Seconds(), 1)
	r := &Report{Seconds: measured.Seconds(), Layers: slices.Clone(layers[:])}
	for id, w := range sums {
		scale := perDay
		if LayerID(id) == Snapshots { // one that is taken two minutes after the start does not mean 720 a day
			scale = min(scale, 1)
		}
		r.Layers[id].Rate = Rate{float64(w.bytes) * scale, float64(w.syncs) * scale}
		r.Total.BytesPerDay += r.Layers[id].BytesPerDay
		r.Total.SyncsPerDay += r.Layers[id].SyncsPerDay
	}
	r.Prefixes = r.divide(prefixes, perDay, mayRead)
	r.Findings = r.findings()
	return r
}

// roundingBytes returns how many bytes a day the raft log writes only to complete its blocks. The zeros are as
// many as the bytes of its entries.
func (r *Report) roundingBytes() float64 {
	return max(0, r.Layers[Log].BytesPerDay-r.Layers[Zeros].BytesPerDay)
}

// divide divides the total among the prefixes. Snapshots do not depend on single writes, and go to "all others".
func (r *Report) divide(t prefixTable, perDay float64, mayRead func([]byte) bool) []Prefix {
	var all load
	for _, l := range t {
		all = all.plus(l)
	}
	t.fold(all.logBytes() * minShare)
	byBatches := Rate{r.roundingBytes(), r.Total.SyncsPerDay - r.Layers[Snapshots].SyncsPerDay}
	bySize := r.Total.BytesPerDay - r.Layers[Snapshots].BytesPerDay - byBatches.BytesPerDay
	named := []Prefix{}
	for p, l := range t {
		prefix := bytes.Clone(p.text[:p.size])
		if p.size == 0 || mayRead == nil || !mayRead(prefix) {
			continue
		}
		batches := l.batches / all.batches
		rate := Rate{byBatches.BytesPerDay*batches + bySize*l.bytes/all.bytes, byBatches.SyncsPerDay * batches}
		named = append(named, Prefix{prefix, l.writes * perDay, rate})
	}
	slices.SortFunc(named, largestFirst)
	named = named[:min(len(named), maxNamed)]

	others := Prefix{[]byte{}, all.writes * perDay, r.Total}
	for _, p := range named {
		others.WritesPerDay = max(0, others.WritesPerDay-p.WritesPerDay)
		others.BytesPerDay = max(0, others.BytesPerDay-p.BytesPerDay)
		others.SyncsPerDay = max(0, others.SyncsPerDay-p.SyncsPerDay)
	}
	if others.BytesPerDay >= 1 { // less is an error of rounding
		named = append(named, others)
		slices.SortFunc(named, largestFirst)
	}
	return named
}

func largestFirst(a, b Prefix) int {
	return cmp.Or(cmp.Compare(b.BytesPerDay, a.BytesPerDay), bytes.Compare(a.Prefix, b.Prefix))
}
