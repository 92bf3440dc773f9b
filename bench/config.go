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
	rows         string
	sides        string
	rounds       int
	duration     time.Duration // measured window of a rate
	settle       time.Duration // pause before memory or idle CPU is measured
	idleDuration time.Duration // measured window of the idle row
	revisions    int
	quick        bool
	write        bool
	render       bool
	outDir       string
	profileDir   string
	workDir      string
}

// parseFlags reads the command line. -quick changes only defaults: a flag that is given keeps its value.
func parseFlags(args []string) (config, error) {
	var c config
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.StringVar(&c.rows, "rows", "", "comma-separated `rows` to run, of "+rowNames()+" (default all)")
	f.StringVar(&c.sides, "sides", "limpet,etcd", "comma-separated `sides`, of "+strings.Join(sideNames, ","))
	f.IntVar(&c.rounds, "rounds", 3, "rounds of each row")
	f.DurationVar(&c.duration, "duration", 2*time.Second, "measured window of a rate, after a warm-up; series use half of it")
	f.DurationVar(&c.settle, "settle", 5*time.Second, "pause before memory or idle CPU is measured")
	f.DurationVar(&c.idleDuration, "idle-duration", 40*time.Second, "measured window of the idle row")
	f.IntVar(&c.revisions, "revisions", defaultRevisions, "revisions of the restart row")
	f.BoolVar(&c.quick, "quick", false, "a short trial: 1 round, windows of 1s, 20s idle, 50 000 revisions")
	f.BoolVar(&c.write, "write", false, "replace the measured rows in "+samplesFile+", then write RESULTS.md and the charts")
	f.BoolVar(&c.render, "render", false, "measure nothing; write RESULTS.md and the charts from "+samplesFile)
	f.StringVar(&c.outDir, "out", ".", "`folder` for -write and -render")
	f.StringVar(&c.profileDir, "profile", "", "save CPU profiles of limpet and etcd, first round of each row, into this `folder`")
	f.StringVar(&c.workDir, "work", "", "`folder` on the disk to measure (default: a temporary one)")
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
	if c.rounds < 1 || c.duration < time.Second || c.idleDuration < time.Second || c.revisions < restartPasses || c.revisions%restartPasses != 0 {
		return c, errors.New("-rounds, -duration, -idle-duration or -revisions is too small, or -revisions is not a multiple of 10")
	}
	if sides := strings.Split(c.sides, ","); c.write && slices.Contains(sides, "limpet") != slices.Contains(sides, "etcd") {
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
	if !given["revisions"] {
		c.revisions = 50_000
	}
}
