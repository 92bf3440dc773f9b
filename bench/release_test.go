package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	rateRounds, startRounds = 11, 7
	releaseWindow           = 700 * time.Millisecond
	// What this program may cost beside a release.
	minRateRatio, maxSizeRatio, maxStartRatio = 0.95, 1.05, 1.1
)

// TestBesideRelease compares this program with the one in RELEASE_BIN. README.md has the command. Both run all the
// time, and get the load in turn, so that a change of the machine's speed hits both.
func TestBesideRelease(t *testing.T) {
	if os.Getenv("RELEASE_BIN") == "" {
		t.Skip("RELEASE_BIN is not set")
	}
	current, err := newLimpet(t.Context(), t.TempDir())
	mustSucceed(t, err)
	usual := current.args
	current.args = func(c serverConfig) []string { return append(usual(c), "--snapshot-schedule=off") }
	sides := [2]*side{current, {name: "release", bin: os.Getenv("RELEASE_BIN"), args: current.args}}
	puts := (*filledCluster).randomPuts
	gets := func(f *filledCluster) request { return f.randomGets() }

	t.Run("256 B", func(t *testing.T) {
		p := startPair(t, sides, getKeys, valueSize)
		p.compareRates("gets from the cache", gets)
		p.compareRates("puts", puts)
	})
	t.Run("4 KiB", func(t *testing.T) {
		p := startPair(t, sides, 50_000, 4<<10)
		p.compareRates("gets that miss the cache", gets)
		p.compareRates("puts", puts)
	})
	t.Run("1 M keys", func(t *testing.T) {
		p := startPair(t, sides, 1_000_000, valueSize)
		p.compareRates("gets that miss the cache", gets)
		p.compareStarts()
	})
	t.Run("objects of 300 B to 10 KiB", func(t *testing.T) { startPair(t, sides, 0, 1).compareSizes(300, 10<<10) })
	t.Run("leases of 450 to 600 B", func(t *testing.T) { startPair(t, sides, 0, 1).compareSizes(450, 600) })
}

// releasePair is a member of this program and one of the release, with the same data.
type releasePair struct {
	t       *testing.T
	sides   [2]*side
	servers [2]*server
	data    [2]*filledCluster
}

func startPair(t *testing.T, sides [2]*side, keys, valueBytes int) *releasePair {
	p := &releasePair{t: t, sides: sides}
	for i, s := range sides {
		configs, err := newServerConfigs(filepath.Join(t.TempDir(), "data"))
		mustSucceed(t, err)
		p.servers[i], err = s.start(t.Context(), configs[0])
		mustSucceed(t, err)
		t.Cleanup(func() { p.servers[i].kill() })
		f := &filledCluster{filling: filling{keys: keys, valueBytes: valueBytes, clients: 200}}
		f.ks = newKeyspace("/registry/bench/", keys)
		f.pool, err = openPool(t.Context(), s, []string{p.servers[i].address()}, min(f.clients, maxConns))
		mustSucceed(t, err)
		t.Cleanup(f.pool.close)
		mustSucceed(t, f.pool.fillInBatches(t.Context(), f.ks, valueBytes))
		p.data[i] = f
	}
	return p
}

// medianRatios measures both sides in turn, and returns the medians of this program's figures to the release's.
func medianRatios(rounds int, measure func(side int) (figure, cpu float64)) (figure, cpu spread) {
	var figures, cpus [2][]float64
	for round := range rounds {
		for _, i := range []int{round % 2, 1 - round%2} {
			f, c := measure(i)
			figures[i], cpus[i] = append(figures[i], f), append(cpus[i], c)
		}
	}
	return spreadOf(ratios(figures[0], figures[1])), spreadOf(ratios(cpus[0], cpus[1]))
}

func (p *releasePair) compareRates(what string, op func(*filledCluster) request) {
	for _, v := range p.servers { // the member that was filled first may have lost more of the page cache
		mustSucceed(p.t, exec.Command("sh", "-c", `cat "$0"/limpet.db >/dev/null`, v.config.dir).Run())
	}
	rate, cpu := medianRatios(rateRounds, func(i int) (float64, float64) {
		var before, after usage
		result, err := load{
			workers: p.data[i].clients, warmUp: releaseWindow / 4, window: releaseWindow, op: op(p.data[i]),
			beforeWindow: func() (err error) {
				before, err = p.servers[i].cost()
				return err
			},
			afterWindow: func() (err error) {
				after, err = p.servers[i].cost()
				return err
			},
		}.run(p.t.Context())
		mustSucceed(p.t, err)
		return result.rate(), micros(after.minus(before).cpu) / float64(result.ops)
	})
	p.report(what+", rate", rate, cpu, rate.median >= minRateRatio)
}

func (p *releasePair) compareStarts() {
	for _, f := range p.data {
		f.pool.close() // or its clients would connect again during each start
	}
	took, cpu := medianRatios(startRounds, func(i int) (float64, float64) {
		mustSucceed(p.t, p.servers[i].stop())
		v, err := p.sides[i].start(p.t.Context(), p.servers[i].config)
		mustSucceed(p.t, err)
		p.servers[i] = v
		cost, err := v.cost()
		mustSucceed(p.t, err)
		return v.ready.Seconds(), cost.cpu.Seconds()
	})
	p.report("start, time", took, cpu, took.median <= maxStartRatio)
}

func (p *releasePair) report(what string, figure, cpu spread, isMet bool) {
	p.t.Logf("%s: %.3f (%.2f to %.2f); server CPU: %.3f (%.2f to %.2f)",
		what, figure.median, figure.min, figure.max, cpu.median, cpu.min, cpu.max)
	if !isMet {
		p.t.Fail()
	}
}

// compareSizes writes values whose sizes are spread evenly on a logarithmic scale, and compares the databases.
func (p *releasePair) compareSizes(smallest, largest float64) {
	var bytes [2]float64
	for i, f := range p.data {
		random := rand.New(rand.NewPCG(1, 1))
		for batch := range 200 {
			var ops []clientv3.Op
			for n := range 100 {
				size := smallest * math.Pow(largest/smallest, random.Float64())
				key := fmt.Sprintf("/registry/objects/kube-system/name-%d-%d", batch, n)
				ops = append(ops, clientv3.OpPut(key, strings.Repeat("x", int(size))))
			}
			_, err := f.pool.conn(0).Txn(p.t.Context()).Then(ops...).Commit()
			mustSucceed(p.t, err)
		}
		mustSucceed(p.t, p.servers[i].stop())
		info, err := os.Stat(filepath.Join(p.servers[i].config.dir, "limpet.db"))
		mustSucceed(p.t, err)
		bytes[i] = float64(info.Size())
	}
	p.t.Logf("database: %.3f", bytes[0]/bytes[1])
	if bytes[0]/bytes[1] > maxSizeRatio {
		p.t.Fail()
	}
}
