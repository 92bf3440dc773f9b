package backup

import (
	"cmp"
	"slices"
	"time"

	"limpet/sqlstore"
)

// Summary describes a line by the names of its objects.
type Summary struct {
	Cluster   string `json:"cluster_id"`
	Name      string `json:"cluster_name,omitempty"`
	Encrypted bool   `json:"encrypted"` // its newest segment is
	// PlainUntil is the last revision of an Encrypted line that can be read without a key; 0: there is none.
	PlainUntil int64 `json:"unencrypted_until_revision,omitempty"`
	// Ranges has what can be restored. Within Gaps, only the keys are exact; all else is as of the gap's end.
	Ranges      []Range      `json:"ranges"`
	Gaps        []Range      `json:"gaps,omitempty"`
	Generations []Generation `json:"generations"`
	Objects     int          `json:"objects"`
	Bytes       int64        `json:"bytes"`
	Problems    []string     `json:"problems,omitempty"`
	// FilesRevision is the revision at which changed files were last handed over; 0: there are none.
	FilesRevision int64 `json:"files_revision,omitempty"`
	// OtherKeyRanges has what Verify could not read with the keys that it was given. Ranges then leaves that out.
	OtherKeyRanges []Range `json:"other_key_ranges,omitempty"`
	// Unlisted is the number of older generations that all other fields leave out. See Line.ListFrom.
	Unlisted int `json:"-"`
	// Newest is the newest revision of all segments, also of those that cannot be restored.
	Newest int64 `json:"-"`
}

// Range is a part of the history, with both ends.
type Range struct {
	From     int64     `json:"from_revision"`
	To       int64     `json:"to_revision"`
	FromTime time.Time `json:"from_time,omitzero"`
	ToTime   time.Time `json:"to_time,omitzero"`
}

// Generation describes the objects of a generation.
type Generation struct {
	Number int `json:"number"`
	Range
	HasBase      bool  `json:"has_base"`
	BaseObjects  int   `json:"base_objects"`
	BaseBytes    int64 `json:"base_bytes"`
	Segments     int   `json:"segments"`
	SegmentBytes int64 `json:"segment_bytes"`
}

// extend makes a segment the end of the range.
func (r *Range) extend(o *object) {
	if r.To = o.end.Rev; o.latest > 0 {
		r.ToTime = time.UnixMilli(o.latest)
	}
	r.From = cmp.Or(r.From, r.To)
	if r.FromTime.IsZero() {
		r.FromTime = r.ToTime
	}
}

// Summary reads no object.
func (l *Line) Summary() Summary {
	all, chains := l.objects.sorted(), l.objects.chains()
	s := Summary{Cluster: l.Cluster(), Objects: len(all), Bytes: totalBytes(all), Problems: l.problems(), Ranges: []Range{}}
	s.Name, s.Unlisted, s.Newest = l.label.Name, len(l.unlisted), l.newestRev()
	slices.SortStableFunc(all, func(a, b *object) int { return cmp.Or(a.generation-b.generation, compareEnds(a, b)) })
	for _, o := range all {
		if n := len(s.Generations); n == 0 || s.Generations[n-1].Number != o.generation {
			hasBase := slices.ContainsFunc(chains, func(c *chain) bool { return c.base[0].generation == o.generation })
			s.Generations = append(s.Generations, Generation{Number: o.generation, HasBase: hasBase})
		}
		if g := &s.Generations[len(s.Generations)-1]; o.kind.isSegment() {
			g.Segments, g.SegmentBytes, s.Encrypted = g.Segments+1, g.SegmentBytes+o.bytes, o.key != 0
			g.extend(o)
		} else {
			g.BaseObjects, g.BaseBytes = g.BaseObjects+1, g.BaseBytes+o.bytes
		}
	}
	for _, o := range all {
		if s.Encrypted && o.key == 0 {
			s.PlainUntil = max(s.PlainUntil, o.end.Rev)
		}
	}
	var otherKey Summary
	for _, c := range longest(chains) {
		if slices.Contains(l.otherKeys, c.head().key) { // a new key begins a new chain
			otherKey.addChain(c)
		} else {
			s.addChain(c)
		}
	}
	s.OtherKeyRanges = otherKey.Ranges
	if len(l.bundles) > 0 {
		s.FilesRevision = l.bundles[0].rev
	}
	return s
}

// addChain adds the range and the gaps of a chain, as far as they are beyond those before.
func (s *Summary) addChain(c *chain) {
	r := Range{From: max(c.floor, sqlstore.Initial)}
	from := r.From // the next revision that may be in a gap
	if n := len(s.Ranges); n > 0 && s.Ranges[n-1].To+1 >= r.From {
		if s.Ranges[n-1].To > c.head().end.Rev {
			return
		}
		r, from, s.Ranges = s.Ranges[n-1], s.Ranges[n-1].To+1, s.Ranges[:n-1]
	}
	for i, o := range c.segments {
		if i < c.ready || !o.kind.isWhole() || o.end.Rev < from-1 {
			continue
		}
		gap := Range{From: min(from, o.end.Rev), FromTime: r.ToTime}
		if r.extend(o); i == c.ready && from < o.end.Rev || i > c.ready && o.kind == kindGapEnd && o.end != c.segments[i-1].end {
			gap.To, gap.ToTime = r.To, r.ToTime
			s.Gaps = append(s.Gaps, gap)
		}
		from = o.end.Rev + 1
	}
	s.Ranges = append(s.Ranges, r)
}

const (
	month = 30 * 24 * time.Hour
	// listedNameBytes is about what S3 sends for each name in a list.
	listedNameBytes = 400
)

// Cost has the requests and bytes of a line in 30 days.
type Cost struct {
	Writes  int64 `json:"writes"`
	Lists   int64 `json:"lists"`
	Deletes int64 `json:"deletes"`
	Bytes   int64 `json:"bytes"`
	// Reads and ReadBytes are those of the member that ships, for its checks.
	Reads     int64 `json:"reads"`
	ReadBytes int64 `json:"read_bytes"`
	// ListBytes is the size of the answers to Lists.
	ListBytes int64 `json:"list_bytes"`
}

// MonthlyCost estimates the cost from the segments of the two newest generations and the newest base. It returns
// nil if these are of less than a minute.
func (s Summary) MonthlyCost(now time.Time, generation time.Duration) *Cost {
	recent := s.Generations[max(len(s.Generations)-2, 0):]
	if len(recent) == 0 || now.Sub(recent[0].FromTime) < time.Minute {
		return nil
	}
	var segments, bytes float64
	var base Generation
	scale := float64(month) / float64(now.Sub(recent[0].FromTime))
	for _, g := range recent {
		segments, bytes = segments+scale*float64(g.Segments), bytes+scale*float64(g.SegmentBytes)
		if g.HasBase {
			base = g
		}
	}
	bases := max(min(float64(month)/float64(generation), segments), segments/maxSegments, 1)
	writes := segments + bases*float64(base.BaseObjects)
	// An hourly list finds half of a generation on average. A whole one is listed at its end, for its check, when it
	// becomes the oldest, and for its removal. A list takes three requests, and one more for each thousand names.
	hourly := min(float64(month/listEvery), segments)
	names := (hourly/2 + 4*bases) * writes / bases
	lists := 3*(hourly+4*bases) + names/1000
	cost := &Cost{Writes: int64(writes), Lists: int64(lists), Deletes: int64(writes), Bytes: int64(bytes + bases*float64(base.BaseBytes))}
	cost.ListBytes = int64(names * listedNameBytes)
	// The checks read each segment once, and a base also if nothing has changed.
	checks := max(float64(month)/float64(generation), bases)
	cost.Reads = int64(segments + checks*float64(base.BaseObjects))
	cost.ReadBytes = int64(bytes + checks*float64(base.BaseBytes))
	return cost
}

// AddLooks adds the requests with which a member looks at its place, at this interval of the backup.
func (c *Cost) AddLooks(interval time.Duration) {
	if interval > 0 {
		c.Reads += int64(month/lookPause(interval)) * 2 // an object and the label
	}
}
