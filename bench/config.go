package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"
)

// defaultRevisions is the number of revisions of the restart row without -revisions.
const defaultRevisions = 1_000_000

// config holds the settings of the command line.
type config struct {
	rows          string
	sides         string
	rounds        int
	duration      time.Duration // measured window of a rate
	settle        time.Duration // pause before memory or idle CPU is measured
	idleDuration  time.Duration // measured window of the idle row; 0 means the whole idle phase of the trace
	idleSetups    []string
	stallDuration time.Duration
	kineForIdle   bool // -sides was not given, so the row idle adds kine
	revisions     int
	quick         bool
	write         bool
	render        bool
	outDir        string
	profileDir    string
	workDir       string
	binDir        string
}

// names reports whether -sides has a side.
func (c config) names(side string) bool { return slices.Contains(strings.Split(c.sides, ","), side) }

// parseFlags reads the command line. -quick changes only defaults: a flag that is given keeps its value.
func parseFlags(args []string) (config, error) {
	var c config
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.StringVar(&c.rows, "rows", "", "comma-separated `rows` to run, of "+rowNames()+" (default all)")
	f.StringVar(&c.sides, "sides", "limpet,etcd", "comma-separated `sides`, of "+strings.Join(sideNames, ","))
	f.IntVar(&c.rounds, "rounds", 3, "rounds of each row")
	f.DurationVar(&c.duration, "duration", 2*time.Second, "measured window of a rate, after a warm-up; series use half of it")
	f.DurationVar(&c.settle, "settle", 5*time.Second, "pause before memory or idle CPU is measured")
	f.DurationVar(&c.idleDuration, "idle-duration", 0, "measured window of the idle row (default: all, 804s)")
	allSetups := strings.Join(idleSetupNames(), ",")
	setups := f.String("idle-setups", allSetups, "comma-separated `setups` of the idle row")
	f.DurationVar(&c.stallDuration, "stall-duration", time.Minute, "how long the stall row freezes a file system")
	f.IntVar(&c.revisions, "revisions", defaultRevisions, "revisions of the restart row")
	f.BoolVar(&c.quick, "quick", false,
		"a short trial: 1 round, windows of 1s, 20s idle, a stall of 15s, 50 000 revisions")
	f.BoolVar(&c.write, "write", false, "replace the measured rows in "+samplesFile+", then write RESULTS.md and the charts")
	f.BoolVar(&c.render, "render", false, "measure nothing; write RESULTS.md and the charts from "+samplesFile)
	f.StringVar(&c.outDir, "out", ".", "`folder` for -write and -render")
	f.StringVar(&c.profileDir, "profile", "", "save CPU profiles of limpet and etcd, first round of each row, into this `folder`")
	f.StringVar(&c.workDir, "work", "", "`folder` on the disk to measure (default: a temporary one)")
	f.StringVar(&c.binDir, "bin", "", "`folder` that keeps the built programs (default: a temporary one)")
	if err := f.Parse(args); err != nil {
		return c, err
	}
	if f.NArg() > 0 {
		return c, fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	given := map[string]bool{}
	f.Visit(func(x *flag.Flag) { given[x.Name] = true })
	if c.quick {
		setQuickDefaults(&c, given)
	}
	if c.rounds < 1 || c.duration < time.Second || c.idleDuration < 0 || c.stallDuration < time.Second {
		return c, errors.New("-rounds, -duration, -idle-duration or -stall-duration is too small")
	}
	if c.revisions < restartPasses || c.revisions%restartPasses != 0 {
		return c, errors.New("-revisions is not a positive multiple of 10")
	}
	c.idleSetups, c.kineForIdle = strings.Split(*setups, ","), !given["sides"]
	for _, name := range c.idleSetups {
		if !slices.Contains(idleSetupNames(), name) {
			return c, fmt.Errorf("unknown setup %q; there are %s", name, allSetups)
		}
	}
	if c.write && c.names("limpet") != c.names("etcd") {
		return c, errors.New("-write needs both limpet and etcd in -sides, or neither: a ratio must come from one run")
	}
	return c, nil
}

// setQuickDefaults sets the values of -quick for the flags that were not given.
func setQuickDefaults(c *config, given map[string]bool) {
	if !given["rounds"] {
		c.rounds = 1
	}
	if !given["duration"] {
		c.duration = time.Second
	}
	if !given["settle"] {
		c.settle = 2 * time.Second
	}
	if !given["idle-duration"] {
		c.idleDuration = 20 * time.Second
	}
	if !given["stall-duration"] {
		c.stallDuration = 15 * time.Second
	}
	if !given["revisions"] {
		c.revisions = 50_000
	}
}
