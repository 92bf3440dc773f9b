package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// eventTimeout limits a start, a failover or a write on slow disks.
const eventTimeout = time.Minute

// slowFailures are the failovers of one round.
var slowFailures = []leaderFailure{leaderTerminated, leaderKilled, leaderFrozen}

// syncRows returns the rows in which each sync is delayed.
func syncRows() (rows []*row) {
	for _, ms := range []time.Duration{10, 50, 200} {
		rows = append(rows, syncRow(ms*time.Millisecond, noWrites), syncRow(ms*time.Millisecond, busyWrites))
	}
	return rows
}

// syncRow measures starts and failovers while each sync of each member takes longer by delay.
func syncRow(delay time.Duration, load writeLoad) *row {
	r := &row{name: fmt.Sprintf("sync%d%s", delay.Milliseconds(), load.name), members: threeMembers,
		sides: sidesWithRelease, onCard: true, allSlow: true, batch: "sync"}

	metrics := []metric{
		{id: "sum", title: "three failovers and two restarts together", unit: "s"},
		{id: "first1", title: "first start, 1 member", unit: "s"},
		{id: "first3", title: "first start, 3 members", unit: "s"},
		{id: "restart1", title: "start after kill -9, 1 member", unit: "s", secondary: true},
		{id: "restart3", title: "start after kill -9, 3 members", unit: "s", secondary: true},
	}
	for _, f := range slowFailures {
		metrics = append(metrics, metric{id: f.name, title: "failover after " + f.title, unit: "s", secondary: true})
	}
	metrics = append(metrics, metric{id: "split", title: "split votes in three failovers", unit: "1", secondary: true})
	r.addCosts(fmt.Sprintf("syncs of %d ms, %s", delay.Milliseconds(), load.title), metrics...)

	r.run = func(ctx context.Context, b *bench, r *row) error { return b.runSyncRow(ctx, r, delay, load) }
	return r
}

func (b *bench) runSyncRow(ctx context.Context, r *row, delay time.Duration, load writeLoad) (err error) {
	if !canMount() {
		b.rec.remark(r.name + ": left out, since it needs root.")
		return nil
	}
	if _, err := exec.LookPath("strace"); err != nil {
		return err
	}

	dir, remove, err := mountMemoryDisk()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove()) }()

	return b.runRounds(ctx, r, func(ctx context.Context, s *side, _ int) (sample, error) {
		round := &syncRound{bench: b, row: r, side: s.withSlowSyncs(delay), load: load, dir: dir, got: sample{}}
		for _, members := range []int{1, threeMembers} {
			if err := round.measure(ctx, members); err != nil {
				return nil, fmt.Errorf("cluster of %d: %w", members, err)
			}
		}
		return round.got, nil
	})
}

// withSlowSyncs returns a side whose servers run under strace, which delays the return of each sync. With -D, the
// server remains the child of this program, so it gets the signals.
func (s *side) withSlowSyncs(delay time.Duration) *side {
	const command = "strace -D -f -qq -o /dev/null --seccomp-bpf -e signal=none " +
		"-e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_exit=%d"

	slow := s.withArgs()
	slow.launcher = strings.Fields(fmt.Sprintf(command, delay.Microseconds()))
	return slow
}

// syncRound is one round of a syncRow on one side.
type syncRound struct {
	bench *bench
	row   *row
	side  *side
	load  writeLoad
	dir   string // for the data of the members
	got   sample
}

// add adds value to each of the row's metrics that ids names.
func (r *syncRound) add(value float64, ids ...string) {
	for _, id := range ids {
		r.got[r.row.name+"."+id] += value
	}
}

// measure measures the first start of a cluster, its failovers if it has several members, and a start after a kill.
func (r *syncRound) measure(ctx context.Context, members int) (err error) {
	configs, err := newEmptyConfigs(r.dir, r.side, members)
	if err != nil {
		return err
	}
	c := &cluster{side: r.side}
	defer func() { err = r.bench.discard(c, err) }()

	var addresses []string
	for _, config := range configs {
		addresses = append(addresses, config.address())
	}
	w, err := r.load.start(ctx, addresses)
	if err != nil {
		return err
	}
	defer w.close()

	took, err := c.timeStart(ctx, configs)
	if err != nil {
		return fmt.Errorf("first start: %w", err)
	}
	r.add(took.Seconds(), fmt.Sprint("first", members))

	if members > 1 {
		for _, f := range slowFailures {
			if err := r.measureFailover(ctx, c, f); err != nil {
				return fmt.Errorf("%s: %w", f.title, err)
			}
		}
	}

	if err := c.settle(ctx, recoveryPause); err != nil {
		return err
	}
	if err := c.killTogether(); err != nil {
		return err
	}
	if took, err = c.timeStart(ctx, configs); err != nil {
		return fmt.Errorf("start after a kill: %w", err)
	}
	r.add(took.Seconds(), fmt.Sprint("restart", members), "sum")
	return nil
}

// measureFailover measures one failure of the leader, and then brings that member back.
func (r *syncRound) measureFailover(ctx context.Context, c *cluster, f leaderFailure) error {
	if err := c.settle(ctx, r.bench.config.settle); err != nil {
		return err
	}
	took, terms, err := c.timeFailover(ctx, f)
	if err != nil {
		return err
	}

	split := 0.0
	if terms > 1 {
		split = 1
		r.bench.say("%s %s: %d terms after %s", r.row.name, r.side.name, terms, f.title)
	}
	r.add(split, "split")
	r.add(took.Seconds(), f.name, "sum")

	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	if f.exits {
		select {
		case <-c.members[0].done:
		case <-ctx.Done():
			return fmt.Errorf("wait for the end of the former leader: %w", context.Cause(ctx))
		}
	}
	return c.restoreMember(ctx, f)
}

// splitVotesTable returns the split votes of all rounds, since a median hides rare ones. It is empty if no syncRow
// has figures.
func splitVotesTable(rec *recorder) string {
	t := [][]string{{"↓ split votes, of all failovers", "limpet", "etcd"}}
	var allOurs, allTheirs []float64
	for _, r := range syncRows() {
		ours := rec.values[cell{r.name + ".split", "limpet"}]
		theirs := rec.values[cell{r.name + ".split", "etcd"}]
		if len(ours)+len(theirs) > 0 {
			t = append(t, []string{"`" + r.name + "`", formatSplitVotes(ours), formatSplitVotes(theirs)})
		}
		allOurs = append(allOurs, ours...)
		allTheirs = append(allTheirs, theirs...)
	}

	if len(t) == 1 {
		return ""
	}
	return markdown(append(t, []string{"together", formatSplitVotes(allOurs), formatSplitVotes(allTheirs)}))
}

func formatSplitVotes(rounds []float64) string {
	if len(rounds) == 0 {
		return noValue
	}

	var total float64
	for _, n := range rounds {
		total += n
	}
	return fmt.Sprintf("%.0f of %d", total, len(rounds)*len(slowFailures))
}
