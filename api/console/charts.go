package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"limpet/api/ops"
	"limpet/raftfsm"
)

const (
	// chartWidth and chartHeight are those of the viewBox in cluster.html.
	chartWidth, chartHeight = 720, 100
	// minPoints span two minutes, so that the three times on an axis differ.
	minPoints = 12
	// lineColours is the number of classes for lines in console.css.
	lineColours = 5
)

// series is what a chart shows.
type series struct {
	name   string // in curves
	title  string
	value  func(before, now *sample) float64 // may be noValue
	text   func(float64) string
	binary bool // its units are powers of two
}

func rate(counter func(*sample) float64) func(before, now *sample) float64 {
	return func(before, now *sample) float64 {
		return (counter(now) - counter(before)) / now.at.Sub(before.at).Seconds()
	}
}

// meanTime gives noValue if nothing was timed in between.
func meanTime(timing func(*sample) ops.Timing) func(before, now *sample) float64 {
	return func(before, now *sample) float64 {
		a, b := timing(before), timing(now)
		if a.Count == b.Count {
			return noValue
		}
		return (b.Seconds - a.Seconds) / (b.Count - a.Count)
	}
}

func perSecond(text func(float64) string) func(float64) string {
	return func(v float64) string { return text(v) + "/s" }
}

var allSeries = []series{
	{"writes", "Writes", rate(func(s *sample) float64 { return s.Writes }), perSecond(numberText), false},
	{"write-time", "Write latency", meanTime(func(s *sample) ops.Timing { return s.Proposals }), secondsText, false},
	{"sync-p99", "Disk p99", func(_, s *sample) float64 { return s.syncP99 }, secondsText, false},
	{"reads", "Reads", rate(func(s *sample) float64 { return s.Reads }), perSecond(numberText), false},
	{"read-time", "Read latency", meanTime(func(s *sample) ops.Timing { return s.Ranges }), secondsText, false},
	{"disk", "Bytes written to disk", rate(func(s *sample) float64 { return s.diskBytes }), perSecond(bytesText), true},
	{"size", "Database size", func(_, s *sample) float64 { return s.size }, bytesText, true},
}

// chartsView has all charts. They share their axis of time.
type chartsView struct {
	Start, Middle, End int64 // in Unix milliseconds
	Points             int
	Charts             []chart // nil if the browser has them already
}

// chart is a series, drawn.
type chart struct {
	Title, Top string
	Limit      string // in words; empty if the series has none
	LimitY     string // empty if the limit is above the chart
	Lines      []chartLine
}

// chartLine is the curve of one member.
type chartLine struct {
	Member, Now, Highest string
	Colour               int
	Path                 string // of SVG
	Readings             string // of all points, for console.js, separated by |
}

func drawCharts(all []memberCurves, end time.Time, quota int64) *chartsView {
	v := &chartsView{End: end.UnixMilli(), Points: minPoints}
	for _, m := range all {
		v.Points = max(v.Points, len(m.curves[allSeries[0].name]))
	}
	span := int64(v.Points) * sampleInterval.Milliseconds()
	v.Start, v.Middle = v.End-span, v.End-span/2
	for _, s := range allSeries {
		v.Charts = append(v.Charts, s.draw(all, v.Points, float64(quota)))
	}
	return v
}

func (s series) draw(all []memberCurves, width int, quota float64) chart {
	c, highest := chart{Title: s.title, Top: "none so far"}, float64(noValue)
	for _, m := range all {
		highest = max(highest, highestOf(m.curves[s.name]))
	}
	limit, top := 0.0, roundUp(highest, s.binary)
	switch {
	case s.name == "sync-p99":
		limit = raftfsm.SlowSync.Seconds()
		c.Limit, top = "slow at "+s.text(limit), roundUp(max(highest, 1.1*limit), false)
	case s.name == "size" && quota > 0:
		limit, c.Limit = quota, "quota "+s.text(quota)
		if highest > quota/4 { // below that, the quota would flatten the lines
			top = max(top, quota)
		}
	}
	if limit > 0 && limit <= top {
		c.LimitY = fmt.Sprintf("%.0f", chartHeight*(1-limit/top))
	}
	if highest >= 0 {
		c.Top = s.text(top)
	}
	for i, m := range all {
		if points := m.curves[s.name]; len(points) > 0 {
			points = slices.Concat(slices.Repeat([]float32{noValue}, width), points)[len(points):]
			c.Lines = append(c.Lines, s.drawLine(m.name, i%lineColours, points, top))
		}
	}
	return c
}

func highestOf(points []float32) float64 {
	return float64(slices.Max(append([]float32{noValue}, points...)))
}

func (s series) drawLine(member string, colour int, points []float32, top float64) chartLine {
	reading := func(v float64) string {
		if v < 0 {
			return "–"
		}
		return s.text(v)
	}
	readings := make([]string, len(points))
	for i, v := range points {
		readings[i] = reading(float64(v))
	}
	return chartLine{
		Member: member, Colour: colour, Now: readings[len(points)-1], Highest: reading(highestOf(points)),
		Path: linePath(points, top), Readings: strings.Join(readings, "|"),
	}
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

// linePath draws each point in the middle of its interval. The line is interrupted where there is no value.
func linePath(points []float32, top float64) string {
	x := func(i float64) float64 { return i * chartWidth / float64(len(points)) }
	y := func(i int) float64 { return chartHeight * (1 - float64(points[i])/top) }
	var path []byte
	for i := 0; i < len(points); i++ {
		if points[i] < 0 {
			continue
		}
		path = fmt.Appendf(path, "M%.0f %.0f", x(float64(i)), y(i))
		for ; i < len(points) && points[i] >= 0; i++ {
			path = fmt.Appendf(path, " %.0f %.0f", x(float64(i)+0.5), y(i))
		}
		path = fmt.Appendf(path, "H%.0f", x(float64(i)))
	}
	return string(path)
}
