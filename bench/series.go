package main

import (
	"context"
	"fmt"
)

// series is a kind of work that is measured at several points. It has no floors.
type series struct {
	name, title string
	description string // of the work, for RESULTS.md
	points      []point
	figures     []metric // measured at each point; the ids are relative to pointID
	measure     func(ctx context.Context, p *pointRun) error
}

// point is one value of what a series varies.
type point struct {
	n     int
	label string
}

// pointID returns the start of the metric ids of a point: "values.256".
func (s *series) pointID(p point) string { return fmt.Sprintf("%s.%d", s.name, p.n) }

// metricAt returns a figure of the series at one point.
func (s *series) metricAt(figure metric, p point) metric {
	figure.id = s.pointID(p) + "." + figure.id
	figure.title += ", " + p.label
	return figure
}

// row returns the series as a row, with a metric for each figure at each point.
func (s *series) row() *row {
	r := &row{name: s.name, series: s, run: s.run}
	for _, figure := range s.figures {
		for _, p := range s.points {
			r.metrics = append(r.metrics, s.metricAt(figure, p))
		}
	}
	return r
}

// run measures one point after the other, with windows of half the usual length.
func (s *series) run(ctx context.Context, b *bench, r *row) error {
	short := *b
	short.config.duration /= 2
	for _, at := range s.points {
		b.say("%s: %s", s.name, at.label)
		p := &pointRun{bench: &short, row: r, n: at.n, id: s.pointID(at), filled: map[*side]*filledCluster{}}
		err := s.measure(ctx, p)
		for _, f := range p.filled {
			err = b.discardFilled(f, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// pointRun is the measurement of one point of a series.
type pointRun struct {
	*bench
	row    *row
	n      int
	id     string
	cert   *certificate             // nil means no TLS
	filled map[*side]*filledCluster // filled at the first use and kept for all rounds
}

// runFilled runs the rounds of a request on the filled cluster of each side. name is part of the metric ids.
func (p *pointRun) runFilled(ctx context.Context, want filling, name string, op func(*filledCluster) request) error {
	return p.runRounds(ctx, p.row, func(ctx context.Context, s *side, round int) (sample, error) {
		if p.filled[s] == nil {
			f, err := p.startFilled(ctx, s.withTLS(p.cert), want)
			if err != nil {
				return nil, err
			}
			p.filled[s] = f
		}
		return p.measureRequests(ctx, p.filled[s], p.id+"."+name, round, op(p.filled[s]))
	})
}

// runGets runs the rounds of linearizable gets.
func (p *pointRun) runGets(ctx context.Context, want filling) error {
	return p.runFilled(ctx, want, "get", func(f *filledCluster) request { return f.randomGets() })
}

// runPutsAndGets runs the rounds of puts, each to an empty store, and then the rounds of gets.
func (p *pointRun) runPutsAndGets(ctx context.Context, valueBytes int) error {
	puts := putLoad{name: p.id + ".put", clients: seriesClients, members: 1, valueBytes: valueBytes}
	err := p.runRounds(ctx, p.row, func(ctx context.Context, s *side, round int) (sample, error) {
		return p.measurePuts(ctx, s.withTLS(p.cert), puts, round)
	})
	if err != nil {
		return err
	}
	return p.runGets(ctx, filling{keys: getKeys, valueBytes: valueBytes, clients: seriesClients})
}
