package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// metric is one figure of a row. It is one line of a table.
type metric struct {
	id        string // unique, and starts with the name of the row: "put200.rate"
	title     string
	unit      string
	isCost    bool // less is better; marked with ↓
	charted   bool // shown in the overview chart
	secondary bool // shown in the second table
	unranked  bool // neither more nor less is better by itself

	limit float64 // the best value that the delays of the row allow; 0 means that none is known
}

// sample holds the figures of one row, one round and one side, by metric id.
type sample map[string]float64

// row is a kind of work and its metrics.
type row struct {
	name    string
	members int      // of the cluster that is measured; 0 means 1
	sides   []string // that it compares; nil means comparedSides
	rounds  int      // without -rounds; 0 means usualRounds
	// concurrent is set if the row needs no quiet machine. These rows run last, and at the same time.
	concurrent bool
	onCard     bool // its devices have the speed of an SD card
	metrics    []metric
	series     *series // nil unless the row is a series
	run        func(ctx context.Context, b *bench, r *row) error
	tables     func(*recorder) string // nil unless the row has tables of its own instead of lines in the common ones

	isFair       bool // faircard slows its cards down, instead of a control group
	hasAPIServer bool // so the store requires client certificates
	allSlow      bool // it measures the availability of a cluster whose disks are all slow
	countsWaits  bool // it compares latencies with the round trips and syncs that they must include
	isFailover   bool // it counts the errors of clients while a member on a network fails or restarts
	measuresLink bool // it measures how much of the link between sites a store uses

	// batch is the same for rows that need a quiet machine, but mostly wait. They run at the same time.
	batch string
}

// addCosts adds metrics as costs. It puts the row's name before each id, and setup before each title.
func (r *row) addCosts(setup string, metrics ...metric) {
	for _, m := range metrics {
		m.id = r.name + "." + m.id
		m.title = setup + ": " + m.title
		m.isCost = true
		r.metrics = append(r.metrics, m)
	}
}

// isOnNetwork reports whether the row's members are on a poor network.
func (r *row) isOnNetwork() bool { return r.batch == "network" }

// isSlowed reports whether the row makes the disks or the network slower than they are.
func (r *row) isSlowed() bool {
	return r.onCard || r.isOnNetwork() || r.countsWaits || r.isFailover || r.measuresLink
}

// neededSides returns the sides that the row compares.
func (r *row) neededSides() []string {
	if r.sides == nil {
		return comparedSides
	}
	return r.sides
}

// allRows returns the rows in the order of the tables.
func allRows() []*row {
	return slices.Concat([]*row{idleRow()}, kubeRows(), cardRows(), singleRows(), threeMemberRows(),
		startRows(), syncRows(), pullRows(), []*row{cardCatchUpRow()},
		networkRows(), linkRows(), failoverRows(), waitRows(),
		[]*row{largeRow(), restoreRow(), callsRow()}, seriesRows())
}

// singleRows returns the rows with one member, without the series.
func singleRows() []*row {
	return []*row{
		headline(putRow(putLoad{name: "put1", clients: 1, members: 1})),
		headline(putRow(putLoad{name: "put200", clients: 200, members: 1})),
		putRow(putLoad{name: "put1000", clients: 1000, members: 1}),
		headline(putRow(putLoad{name: "put4k", clients: 200, members: 1, valueBytes: 4 << 10})),
		headline(putRow(putLoad{name: "put16k", clients: 200, members: 1, valueBytes: 16 << 10})),
		putRow(putLoad{name: "txn200", clients: 200, members: 1, update: true}),
		headline(rolloutRow("rollout", 1)),
		headline(getRow(getLoad{name: "get200", clients: 200, members: 1})),
		getRow(getLoad{name: "get16k", clients: 200, members: 1, valueBytes: 16 << 10}),
		headline(millionGetRow()),
		listRow(), watchRow(), rssRow(), restartRow(), joinRow(), millionCapRow(), traceCapRow(), sizeRow(),
	}
}

// threeMemberRows returns the rows whose clusters have three members.
func threeMemberRows() []*row {
	return []*row{
		putRow(putLoad{name: "put1x3", clients: 1, members: threeMembers}),
		headline(putRow(putLoad{name: "put200x3", clients: 200, members: threeMembers})),
		putRow(putLoad{name: "lead1x3", clients: 1, members: threeMembers, leaderOnly: true}),
		rolloutRow("rolloutx3", threeMembers),
		getRow(getLoad{name: "get200x3", clients: 200, members: threeMembers}), followRow(),
		outageRow(leaderKilled), outageRow(leaderTerminated), outageRow(leaderFrozen),
		restRow(), stallRow(), deviceRow("device1x3", 1), deviceRow("device200x3", 200),
	}
}

// headline gives a row more rounds.
func headline(r *row) *row {
	r.rounds = headlineRounds
	return r
}

// kineRows are the rows in which kine is measured, besides idle.
var kineRows = []string{"put1", "put200", "get200", "list"}

// rowGroups are the names for groups of rows on the command line.
var rowGroups = map[string]func(*row) bool{
	"single": func(r *row) bool { return r.members <= 1 && r.series == nil && r.tables == nil && !r.isSlowed() },
	"card":   func(r *row) bool { return r.onCard && !r.hasAPIServer && !r.allSlow },
	"slow":   func(r *row) bool { return r.allSlow },
	"sync":   func(r *row) bool { return r.batch == "sync" },
	"start":  func(r *row) bool { return strings.HasPrefix(r.name, "start") },
	"api":    func(r *row) bool { return r.hasAPIServer && r.onCard },
	"large":  func(r *row) bool { return r.hasAPIServer && !r.onCard },
	"series": func(r *row) bool { return r.series != nil },
	"kine":   func(r *row) bool { return slices.Contains(kineRows, r.name) },
	"x3":     func(r *row) bool { return r.members == threeMembers && !r.isSlowed() && !r.hasAPIServer },
	"wait":   func(r *row) bool { return r.countsWaits },

	"network":  (*row).isOnNetwork,
	"failover": func(r *row) bool { return r.isFailover },
	"link":     func(r *row) bool { return r.measuresLink },
}

// selectRows returns the rows that a comma-separated list of rows and groups names. An empty list means all.
func selectRows(list string) ([]*row, error) {
	all := allRows()
	if list == "" {
		return all, nil
	}
	wanted := map[string]bool{}
	for _, name := range strings.Split(list, ",") {
		in, ok := rowGroups[name]
		if !ok {
			in = func(r *row) bool { return r.name == name }
		}
		found := false
		for _, r := range all {
			if in(r) {
				wanted[r.name], found = true, true
			}
		}
		if !found {
			return nil, fmt.Errorf("unknown row %q; there are %s", name, rowNames())
		}
	}
	return slices.DeleteFunc(all, func(r *row) bool { return !wanted[r.name] }), nil
}

// rowNames returns the names that selectRows accepts.
func rowNames() string {
	var names []string
	for _, r := range allRows() {
		names = append(names, r.name)
	}
	return strings.Join(append(names, slices.Sorted(maps.Keys(rowGroups))...), ",")
}

// bench is one run of the program.
type bench struct {
	config  config
	sides   []*side
	workDir string // folder for binaries and data
	rec     *recorder
}

// sidesOf returns the sides that are measured in a row.
func (b *bench) sidesOf(r *row) []*side {
	return slices.DeleteFunc(slices.Clone(b.sides), func(s *side) bool {
		hasKine := s.kubernetesOnly && slices.Contains(kineRows, r.name)
		return !hasKine && !slices.Contains(r.neededSides(), s.name)
	})
}

// warmUpFor returns the length of the warm-up before a window.
func warmUpFor(window time.Duration) time.Duration { return min(2*time.Second, window/4) }

// meter measures what a cluster and this program cost from one moment to another.
type meter struct {
	cluster     *cluster
	startCost   usage
	startOwnCPU time.Duration
	profiles    []<-chan error // the results of fetchProfile, one for each member; empty without profiles
}

// startMeter starts a meter. In the first round it also starts CPU profiles over the window, if -profile was
// given. With several members, the profile named 1 is the leader's.
func (b *bench) startMeter(c *cluster, name string, round int, window time.Duration) (*meter, error) {
	m := &meter{cluster: c}
	if b.profiles(c.side) && round == 0 {
		for i, v := range c.members {
			file := fmt.Sprintf("%s-%s.pprof", name, c.side.name)
			if len(c.members) > 1 {
				file = fmt.Sprintf("%s-%s-%d.pprof", name, c.side.name, i+1)
			}
			m.profiles = append(m.profiles, fetchProfile(v, filepath.Join(b.config.profileDir, file), window))
		}
	}
	var err error
	m.startCost, err = c.cost()
	m.startOwnCPU = ownCPU()
	return m, err
}

// sinceStart returns what the cluster and this program have cost since the meter was started. It waits for
// the profiles.
func (m *meter) sinceStart() (server usage, own time.Duration, err error) {
	own = ownCPU() - m.startOwnCPU
	now, err := m.cluster.cost()
	if err != nil {
		return usage{}, 0, err
	}
	for _, done := range m.profiles {
		err = errors.Join(err, <-done)
	}
	return now.minus(m.startCost), own, err
}

// stopCluster stops the cluster and returns what it has cost since the meter was started. That includes the
// work that the servers do at their end.
func (m *meter) stopCluster() (usage, error) {
	if err := m.cluster.stop(); err != nil {
		return usage{}, err
	}
	return m.cluster.finalCost().minus(m.startCost), nil
}
