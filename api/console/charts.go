package console

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"limpet/api/ops"
	"limpet/internal/wait"
)

const (
	sampleInterval = 10 * time.Second
	// maxSamples span an hour, and need 32 kB.
	maxSamples = int(time.Hour/sampleInterval) + 1
	// chartWidth and chartHeight are those of the viewBox in cluster.html.
	chartWidth, chartHeight = 720, 100
)

// sample has the counters of the member at one time.
type sample struct {
	ops.Totals
	at              time.Time
	diskBytes, size float64
}

// samples is a ring with the samples of the last hour. All methods may be called concurrently.
type samples struct {
	mu    sync.Mutex // guards ring and count
	ring  [maxSamples]sample
	count int // of all that were added
}

func (s *samples) add(next sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ring[s.count%maxSamples] = next
	s.count++
}

// all returns the samples, the oldest first.
func (s *samples) all() []sample {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := s.count % maxSamples
	return slices.Concat(s.ring[next:min(s.count, maxSamples)], s.ring[:next])
}

// Run takes the samples for the charts, until ctx ends.
func (c *Console) Run(ctx context.Context) {
	for {
		c.samples.add(sample{c.cfg.Metrics.Totals(), time.Now(), float64(c.cfg.Wear.Bytes()), float64(c.cfg.Store.Stats().Size)})
		if !wait.Sleep(ctx.Done(), sampleInterval) {
			return
		}
	}
}

// series is what a chart shows.
type series struct {
	title  string
	value  func(before, now *sample) float64 // NaN: there is none
	text   func(float64) string
	binary bool // its units are powers of two
}

func rate(counter func(*sample) float64) func(before, now *sample) float64 {
	return func(before, now *sample) float64 {
		return (counter(now) - counter(before)) / now.at.Sub(before.at).Seconds()
	}
}

// meanTime returns NaN if nothing was timed in between.
func meanTime(before, now ops.Timing) float64 {
	if now.Count == before.Count {
		return math.NaN()
	}
	return (now.Seconds - before.Seconds) / (now.Count - before.Count)
}

func perSecond(text func(float64) string) func(float64) string {
	return func(v float64) string { return text(v) + "/s" }
}

var allSeries = []series{
	{"Writes", rate(func(s *sample) float64 { return s.Writes }), perSecond(numberText), false},
	{"Log sync latency", func(a, b *sample) float64 { return meanTime(a.LogSyncs, b.LogSyncs) }, secondsText, false},
	{"Bytes to the disk", rate(func(s *sample) float64 { return s.diskBytes }), perSecond(bytesText), true},
	{"Reads", rate(func(s *sample) float64 { return s.Reads }), perSecond(numberText), false},
	{"Read latency", func(a, b *sample) float64 { return meanTime(a.Ranges, b.Ranges) }, secondsText, false},
	{"Database size", func(_, s *sample) float64 { return s.size }, bytesText, true},
}

// chart is a series, drawn.
type chart struct {
	Title             string
	Now, Highest, Top string
	Since             string // the age of its first point
	Line, Area        string // paths of SVG
	Readings          string // of all points, for console.js, separated by |
}

func (s series) draw(all []sample) chart {
	c := chart{Title: s.title, Now: "–", Highest: "–"}
	var values []float64
	var readings []string
	highest := 0.0
	for i := 1; i < len(all); i++ {
		v := s.value(&all[i-1], &all[i])
		if c.Now = "–"; !math.IsNaN(v) {
			highest = max(highest, v)
			c.Now, c.Highest = s.text(v), s.text(highest)
		}
		values, readings = append(values, v), append(readings, c.Now)
	}
	top := roundUp(highest, s.binary)
	if len(values) > 0 {
		c.Top, c.Since, c.Readings = s.text(top), secondsText(math.Round(all[len(all)-1].at.Sub(all[0].at).Seconds())), strings.Join(readings, "|")
	}
	c.Line, c.Area = paths(values, top)
	return c
}

// roundUp returns a round number for the top of a chart.
func roundUp(v float64, binary bool) float64 {
	switch {
	case v <= 0:
		return 1
	case binary:
		return math.Exp2(math.Ceil(math.Log2(v)))
	}
	power := math.Pow10(int(math.Floor(math.Log10(v))))
	return math.Ceil(v/power) * power
}

// paths draws each value in the middle of its interval. The line is interrupted where there is no value.
func paths(values []float64, top float64) (line, area string) {
	x := func(i float64) float64 { return i * chartWidth / float64(len(values)) }
	y := func(i int) float64 { return chartHeight * (1 - values[i]/top) }
	for i := 0; i < len(values); i++ {
		if math.IsNaN(values[i]) {
			continue
		}
		start := x(float64(i))
		part := fmt.Appendf(nil, "M%.0f %.0f", start, y(i))
		for ; i < len(values) && !math.IsNaN(values[i]); i++ {
			part = fmt.Appendf(part, " %.0f %.0f", x(float64(i)+0.5), y(i))
		}
		part = fmt.Appendf(part, "H%.0f", x(float64(i)))
		line, area = line+string(part), area+fmt.Sprintf("%sV%dH%.0fZ", part, chartHeight, start)
	}
	return line, area
}
