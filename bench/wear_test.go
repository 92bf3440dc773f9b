package main

import (
	"context"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"testing"
	"time"
)

// TestWearAtDevice compares what a member counts as its wear with what its block device counts, for docs/wear.md.
// It needs root.
func TestWearAtDevice(t *testing.T) {
	if os.Getenv("WEAR_MINUTES") == "" {
		t.Skip("WEAR_MINUTES is not set")
	}
	minutes, err := strconv.Atoi(os.Getenv("WEAR_MINUTES"))
	mustSucceed(t, err)
	ctx, b := t.Context(), &bench{workDir: t.TempDir()}
	limpet, err := newSide(ctx, "limpet", b.workDir)
	mustSucceed(t, err)
	c, d, err := b.startClusterOnDisks(ctx, limpet, &row{name: "wear", members: 1})
	mustSucceed(t, err)
	defer func() { mustSucceed(t, d.close()) }()
	defer func() { mustSucceed(t, c.stop()) }()
	if len(d) == 0 {
		t.Skip("only root can mount a device")
	}
	p, err := newPool(ctx, limpet, c.addresses(), fastLeases+slowLeases)
	mustSucceed(t, err)
	defer p.close()
	t.Log("the member is at", c.address())
	mustSucceed(t, sleep(ctx, idleWarmUp))

	compare := func(name string, work func()) {
		from, err := d.readStats()
		mustSucceed(t, err)
		before := readWear(t, c.address())
		work()
		to, err := d.readStats()
		mustSucceed(t, err)
		after := readWear(t, c.address())
		counted, written := after["bytes"]-before["bytes"], float64(to.sectors-from.sectors)*sectorSize
		t.Logf("%s: limpet %.1f MB, device %.1f MB (%+.1f %%); %.0f syncs, %d flushes",
			name, counted/1e6, written/1e6, 100*(written/counted-1), after["syncs"]-before["syncs"], to.flushes-from.flushes)
	}
	compact := func() {
		resp, err := p.conn(0).Get(ctx, "any")
		mustSucceed(t, err)
		_, err = p.conn(0).Compact(ctx, resp.Header.Revision)
		mustSucceed(t, err)
	}
	compare("idle k3s", func() {
		stop := newIdleKubernetes(p).run(ctx)
		for i := 1; i <= minutes; i++ {
			mustSucceed(t, sleep(ctx, time.Minute))
			if i%5 == 0 {
				compact()
			}
		}
		mustSucceed(t, stop())
	})
	compare("burst", func() {
		const clients = 200
		ks, vals := newKeyspace("/registry/pods/default/", putKeys), values(leaseSize)
		_, err := load{
			workers: clients, window: 5 * time.Second,
			op: func(ctx context.Context, worker, n int) error {
				return p.put(ctx, worker, ks, (worker+n*clients)%putKeys, vals[n%len(vals)])
			},
			beforeWindow: func() error { return nil }, afterWindow: func() error { return nil },
		}.run(ctx)
		mustSucceed(t, err)
		mustSucceed(t, sleep(ctx, idleWarmUp)) // for the last flush
	})
	compare("compaction and defragmentation", func() {
		compact()
		mustSucceed(t, sleep(ctx, idleWarmUp))
		_, err := p.conn(0).Defragment(ctx, c.address())
		mustSucceed(t, err)
	})
}

var wearSeries = regexp.MustCompile(`(?m)^limpet_wear_(bytes|syncs)_total\S* (\S+)$`)

// readWear returns the "bytes" and "syncs" of all layers of a member.
func readWear(t *testing.T, address string) map[string]float64 {
	t.Helper()
	defer http.DefaultClient.CloseIdleConnections()
	resp, err := http.Get("http://" + address + "/metrics")
	mustSucceed(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	mustSucceed(t, err)
	sums := map[string]float64{}
	for _, series := range wearSeries.FindAllStringSubmatch(string(text), -1) {
		n, err := strconv.ParseFloat(series[2], 64)
		mustSucceed(t, err)
		sums[series[1]] += n
	}
	return sums
}
