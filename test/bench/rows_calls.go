package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"
)

// The row calls measures each call at two scales. Its input grows with the scale.
const (
	usualScale   = 1
	tenfoldScale = 10
)

var callScales = []int{usualScale, tenfoldScale}

const (
	// A server is quiet if it uses less than quietCPU within quietTime.
	quietTime = 40 * time.Millisecond
	quietCPU  = 2 * time.Millisecond
	// quietChecks limits how long a measurement waits for that.
	quietChecks = 100
	// callProfileTime is the length of a CPU profile of a call.
	callProfileTime = 3 * time.Second
)

// call is one line of the table of calls.
type call struct {
	name, title string
	prepare     func(*caller) error // is not measured; may be nil
	run         func(*caller) error
	onlyLimpet  bool // etcd has nothing like it
}

// callGroup has calls that use the same cluster, in their order. A call must also work if those before it are left out.
type callGroup struct {
	members int
	needsV2 bool                // etcd 3.5 is measured, since later versions lack the v2 API
	fill    func(*caller) error // may be nil
	calls   []call
}

func callGroups() []callGroup {
	reads := slices.Concat(
		getCalls(), listCalls(), readTxnCalls(), resumeCalls(), jsonReadCalls(), wholeStoreCalls(), commandCalls())
	writes := slices.Concat(writeCalls(), jsonWriteCalls(), leaseCalls(), liveWatchCalls(), recipeCalls())
	return []callGroup{
		{members: 1, fill: fillForReads, calls: reads},
		{members: 1, calls: writes},
		{members: 1, calls: compactionCalls()},
		{members: 1, fill: enableAuth, calls: authCalls()},
		{members: 1, needsV2: true, fill: fillV2, calls: v2Calls()},
		{members: threeMembers, fill: fillScattered, calls: followerCalls()},
	}
}

func allCalls() (all []call) {
	for _, group := range callGroups() {
		all = append(all, group.calls...)
	}
	return all
}

func callID(name string, scale int) string { return fmt.Sprintf("calls.%s.%d", name, scale) }

// callsRow measures the CPU time of each call and option of the APIs, and of the commands that read much.
func callsRow() *row {
	r := &row{name: "calls", rounds: oneRound, tables: callTable}
	for _, c := range allCalls() {
		for _, scale := range callScales {
			r.metrics = append(r.metrics, metric{
				id: callID(c.name, scale), title: fmt.Sprintf("server CPU, %s, size %d", c.title, scale), unit: "ms",
				isCost: true, secondary: true, unranked: true,
			})
		}
	}

	r.run = func(ctx context.Context, b *bench, r *row) error {
		for _, group := range callGroups() {
			isLeftOut := func(c call) bool { return !b.config.calls.MatchString(c.name) }
			group.calls = slices.DeleteFunc(group.calls, isLeftOut)
			if len(group.calls) == 0 {
				continue
			}
			err := b.runRounds(ctx, r, func(ctx context.Context, s *side, _ int) (sample, error) {
				return b.measureCallGroup(ctx, s, group)
			})
			if err != nil {
				return err
			}
		}
		return nil
	}
	return r
}

func (b *bench) measureCallGroup(ctx context.Context, s *side, group callGroup) (got sample, err error) {
	if group.needsV2 && !s.isLimpet() {
		if s, err = newEtcdWithV2(ctx, cmp.Or(b.config.binDir, b.workDir)); err != nil {
			return nil, err
		}
	}

	got = sample{}
	for _, scale := range callScales {
		if err := b.measureCalls(ctx, s, group, scale, got); err != nil {
			return nil, err
		}
	}
	return got, nil
}

// measureCalls measures the calls of a group on a new cluster, and adds the figures to got.
func (b *bench) measureCalls(ctx context.Context, s *side, group callGroup, scale int, got sample) (err error) {
	members, err := b.startEmptyCluster(ctx, s, group.members)
	if err != nil {
		return err
	}
	defer func() { err = b.discard(members, err) }()

	c, err := newCaller(ctx, members, scale)
	if err != nil {
		return err
	}
	defer c.close()
	if group.fill != nil {
		if err := group.fill(c); err != nil {
			return fmt.Errorf("fill: %w", err)
		}
	}

	for _, call := range group.calls {
		if call.onlyLimpet && !s.isLimpet() {
			continue
		}
		id := callID(call.name, scale)
		cpu, err := b.measureCall(c, call, id)
		if err != nil {
			return fmt.Errorf("%s: %w", id, err)
		}
		got[id] = millis(cpu)
		b.say("%s %s: %s ms", id, s.name, formatNumber(got[id]))
	}
	return nil
}

// measureCall returns the CPU time of the servers from one quiet moment to the next, and that of the call's commands.
func (b *bench) measureCall(c *caller, call call, id string) (time.Duration, error) {
	if call.prepare != nil {
		if err := call.prepare(c); err != nil {
			return 0, fmt.Errorf("prepare: %w", err)
		}
	}
	before, err := c.cluster.cpuWhenQuiet(c.ctx)
	if err != nil {
		return 0, err
	}

	var profile <-chan error
	if s := c.cluster.side; b.profiles(s) && s.isLimpet() && c.scale == tenfoldScale {
		profile = fetchProfile(c.cluster.members[0], filepath.Join(b.config.profileDir, id+".pprof"), callProfileTime)
		if err := sleep(c.ctx, quietTime); err != nil { // until the profile has begun
			return 0, err
		}
	}

	c.commandCPU = 0
	if err := call.run(c); err != nil {
		return 0, err
	}
	after, err := c.cluster.cpuWhenQuiet(c.ctx)
	if err == nil && profile != nil {
		err = <-profile
	}
	return after - before + c.commandCPU, err
}

// cpuWhenQuiet waits until the members have ended the work that follows their answers, and returns their CPU time.
func (c *cluster) cpuWhenQuiet(ctx context.Context) (time.Duration, error) {
	var last time.Duration
	for range quietChecks {
		now, err := c.cpuTime()
		if err != nil || now.cpu-last < quietCPU*time.Duration(len(c.members)) {
			return now.cpu, err
		}
		last = now.cpu
		if err := sleep(ctx, quietTime); err != nil {
			return 0, err
		}
	}
	return last, nil
}

// callTable returns a line for each measured call, and the geometric means of the ratios.
func callTable(rec *recorder) string {
	lines := [][]string{{
		"call", "name", "limpet (ms)", "limpet/etcd", "tenfold: limpet (ms)", "tenfold: limpet/etcd", "limpet's growth",
	}}
	ratios := map[int][]float64{}
	for _, c := range allCalls() {
		ours := func(scale int) []float64 { return rec.values[cell{callID(c.name, scale), "limpet"}] }
		growth, isMeasured := medianRatio(ours(tenfoldScale), ours(usualScale))
		if !isMeasured {
			continue
		}

		line := []string{c.title, "`" + c.name + "`"}
		for _, scale := range callScales {
			text := noValue
			if ratio, ok := medianRatio(ours(scale), rec.values[cell{callID(c.name, scale), "etcd"}]); ok {
				ratios[scale] = append(ratios[scale], ratio)
				text = formatFactor(ratio) + "×"
			}
			line = append(line, formatNumber(spreadOf(ours(scale)).median), text)
		}
		lines = append(lines, append(line, formatFactor(growth)+"×"))
	}

	usual, tenfold := geometricMean(ratios[usualScale]), geometricMean(ratios[tenfoldScale])
	return markdown(append(lines, []string{"**geometric mean**", "", "", usual, "", tenfold, ""}))
}

// geometricMean returns the geometric mean of ratios as a cell of a table.
func geometricMean(ratios []float64) string {
	if len(ratios) == 0 {
		return noValue
	}
	sum := 0.0
	for _, ratio := range ratios {
		sum += math.Log(ratio)
	}
	return formatFactor(math.Exp(sum/float64(len(ratios)))) + "×"
}
