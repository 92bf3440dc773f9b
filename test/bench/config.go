package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// million is the number of revisions without -revisions, and of keys without -keys.
const million = 1_000_000

// config holds the settings of the command line.
type config struct {
	rows          []*row
	sides         []string
	rounds        int           // 0 means that each row has its own number
	duration      time.Duration // measured window of a rate
	settle        time.Duration // pause before memory, idle CPU, or an event of the group slow is measured
	idleDuration  time.Duration // measured window of the idle row; 0 means the whole idle phase of the trace
	idleSetups    []string
	stallDuration time.Duration
	revisions     int
	keys          int
	caps          []int          // in MiB, ascending; nil means that each row has its own list
	calls         *regexp.Regexp // selects the calls of the row calls by their names
	quick         bool
	write         bool
	render        bool
	outDir        string
	profileDir    string
	logDir        string
	workDir       string
	binDir        string
	dataDir       string
}

// cardData returns how many bytes a row writes to a card before it measures: these, or a tenth with -quick.
func (c config) cardData(bytes int) int {
	if c.quick {
		return bytes / 10
	}
	return bytes
}

// shortened returns d, or a fifth of it with -quick.
func (c config) shortened(d time.Duration) time.Duration {
	if c.quick {
		return d / 5
	}
	return d
}

// wholeRowFlags are the flags that may be given with -write, since they leave nothing out of a row.
var wholeRowFlags = []string{"write", "rows", "out", "bin", "work", "logs", "rounds", "duration"}

// parseFlags reads the command line. -quick changes only defaults: a flag that is given keeps its value.
func parseFlags(args []string) (config, error) {
	c := config{idleSetups: idleSetupNames(), calls: regexp.MustCompile("")}
	f := c.flagSet()
	rows := f.String("rows", "", "comma-separated `rows` to run, of "+rowNames()+" (default all)")
	if err := f.Parse(args); err != nil {
		return c, err
	}
	if f.NArg() > 0 {
		return c, fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	var err error
	if c.rows, err = selectRows(*rows); err != nil {
		return c, err
	}
	given := map[string]bool{}
	f.Visit(func(x *flag.Flag) { given[x.Name] = true })
	if c.quick {
		setQuickDefaults(&c, given)
	}
	if !given["sides"] {
		for _, r := range c.rows {
			c.sides = append(c.sides, r.neededSides()...)
			if c.write && slices.Contains(kineRows, r.name) {
				c.sides = append(c.sides, "kine")
			}
		}
		if os.Getenv("RELEASE_BIN") == "" {
			c.sides = slices.DeleteFunc(c.sides, func(name string) bool { return name == releaseSide })
		}
	}
	return c, c.check(given)
}

// flagSet returns the flags that set fields of c.
func (c *config) flagSet() *flag.FlagSet {
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.Func("sides", "comma-separated `sides`, of "+strings.Join(sideNames, ",")+" (default: those that the rows need)",
		choose(&c.sides, sideNames))
	f.IntVar(&c.rounds, "rounds", 0, "rounds of each row (default: 1, 3 or 5, depending on the row)")
	f.DurationVar(&c.duration, "duration", 2*time.Second,
		"measured window of a rate, after a warm-up; series use half of it, and cards four times as much")
	f.DurationVar(&c.settle, "settle", 5*time.Second,
		"pause before memory, idle CPU, or an event of the groups slow and network is measured")
	f.DurationVar(&c.idleDuration, "idle-duration", 0, "measured window of the idle row (default: all, up to 804s)")
	f.Func("idle-setups", "comma-separated `setups` of the idle row, of "+strings.Join(idleSetupNames(), ","),
		choose(&c.idleSetups, idleSetupNames()))
	f.DurationVar(&c.stallDuration, "stall-duration", time.Minute, "how long the stall row freezes a file system")
	f.IntVar(&c.revisions, "revisions", million, "revisions of the restart row")
	f.IntVar(&c.keys, "keys", million, "keys of the rows get1m, restore and cap1m")
	f.Func("caps", "comma-separated `caps` in MiB that the rows cap1m and captrace try", c.setCaps)
	f.Func("calls", "the row calls measures only those whose names match this `regexp`", func(text string) (err error) {
		c.calls, err = regexp.Compile(text)
		return err
	})
	f.BoolVar(&c.quick, "quick", false,
		"a short trial: 1 round, windows of 1s, 20s idle, a stall of 15s, 50 000 revisions and keys, "+
			"a tenth of the data on cards, an image pull of 10s, 30s on a poor network")
	f.BoolVar(&c.write, "write", false, "replace the measured rows in "+samplesFile+", RESULTS.md and the charts")
	f.BoolVar(&c.render, "render", false, "measure nothing; write RESULTS.md and the charts from "+samplesFile)
	f.StringVar(&c.outDir, "out", ".", "`folder` for -write and -render")
	f.StringVar(&c.profileDir, "profile", "",
		"save profiles of limpet and etcd, first round of each row, into this `folder`")
	f.StringVar(&c.logDir, "logs", "",
		"keep the members' logs of the groups network, link and failover in this `folder`")
	f.StringVar(&c.workDir, "work", "", "`folder` on the disk to measure (default: a temporary one)")
	f.StringVar(&c.binDir, "bin", "", "`folder` that keeps the built programs (default: a temporary one)")
	f.StringVar(&c.dataDir, "data", "",
		"`folder` that keeps the data of restart, get1m and restore for later runs (default: a temporary one)")
	return f
}

// choose returns a function that sets names from a comma-separated list of the known names.
func choose(names *[]string, known []string) func(string) error {
	return func(list string) error {
		*names = strings.Split(list, ",")
		for _, name := range *names {
			if !slices.Contains(known, name) {
				return fmt.Errorf("%q is none of %s", name, strings.Join(known, ", "))
			}
		}
		return nil
	}
}

func (c *config) setCaps(list string) error {
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return fmt.Errorf("%q is not a number of MiB", text)
		}
		c.caps = append(c.caps, n)
	}
	slices.Sort(c.caps)
	return nil
}

// check returns an error if a setting is out of range, or if -write would write less than whole rows.
func (c *config) check(given map[string]bool) error {
	if given["rounds"] && c.rounds < 1 || c.keys < 1 {
		return errors.New("-rounds or -keys is too small")
	}
	if c.duration < time.Second || c.idleDuration < 0 || c.stallDuration < time.Second {
		return errors.New("-duration, -idle-duration or -stall-duration is too small")
	}
	if c.revisions < restartPasses || c.revisions%restartPasses != 0 {
		return errors.New("-revisions is not a positive multiple of 10")
	}
	if !c.write {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		isTrial := name == "quick" && given["out"]
		if !isTrial && !slices.Contains(wholeRowFlags, name) {
			return fmt.Errorf("-write needs whole rows, so leave out -%s; for a trial, give -quick and -out", name)
		}
	}
	return nil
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
	if !given["keys"] {
		c.keys = 50_000
	}
}
