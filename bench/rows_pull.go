package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// pullDuration is the time in which new layers of an image begin to be written.
	pullDuration = 40 * time.Second
	// maxLayerMiB is the size of the largest layer.
	maxLayerMiB = 20
)

// rareWrites keeps a cluster nearly idle.
var rareWrites = writeLoad{title: "idle", perMember: 1, pause: 300 * time.Millisecond}

// pullRows returns the rows in which a container image is written to the cards of all members.
func pullRows() []*row { return []*row{pullRow(rareWrites), pullRow(busyWrites)} }

func pullRow(load writeLoad) *row {
	name := "pull" + load.name
	measure := func(ctx context.Context, b *bench, c *cardCluster, round int) (sample, error) {
		waits, terms, err := b.measurePull(ctx, c, load, round)
		if err != nil {
			return nil, err
		}
		return sample{name + ".longest": slices.Max(waits).Seconds(), name + ".terms": float64(terms),
			name + ".p50": percentile(waits, 50).Seconds()}, nil
	}

	r := fairCardRow(name, threeMembers, nil, measure)
	r.sides = sidesWithRelease
	r.allSlow = true
	r.batch = "pull"
	r.addCosts("image pull on all cards, "+load.title,
		metric{id: "longest", title: "longest write", unit: "s"},
		metric{id: "terms", title: "new terms", unit: "1"},
		metric{id: "p50", title: "median write", unit: "s", secondary: true})
	return r
}

// measurePull returns how long each write took during an image pull, and the number of new terms.
func (b *bench) measurePull(ctx context.Context, c *cardCluster, load writeLoad,
	round int) (waits []time.Duration, terms uint64, err error) {
	if err := c.settle(ctx, b.config.settle); err != nil {
		return nil, 0, err
	}
	if _, err := c.slowDown(); err != nil {
		return nil, 0, err
	}
	before, err := c.leaderTerm(ctx)
	if err != nil {
		return nil, 0, err
	}

	w, err := load.start(ctx, c.addresses())
	if err != nil {
		return nil, 0, err
	}
	defer w.close()

	duration := pullDuration
	if b.config.quick {
		duration /= 4
	}
	if err := c.pullImage(ctx, duration, round); err != nil {
		return nil, 0, err
	}
	if waits, err = w.finish(eventTimeout); err != nil {
		return nil, 0, err
	}

	after, err := c.leaderTerm(ctx)
	if err != nil {
		return nil, 0, err
	}
	return waits, after - before, nil
}

// pullImage writes layers to all cards at the same time. In one round, the leaders of all sides get the same layers.
func (c *cardCluster) pullImage(ctx context.Context, duration time.Duration, round int) error {
	end := time.Now().Add(duration)
	errs := make([]error, len(c.members))

	var wg sync.WaitGroup
	for i, v := range c.members {
		rng := rand.New(rand.NewPCG(uint64(round), uint64(i)))
		wg.Go(func() { errs[i] = writeLayers(ctx, c.disks.of(v).dir, rng, end) }) // ends with its last layer
	}
	wg.Wait()
	return errors.Join(errs...)
}

// writeLayers waits for up to a second, and then writes and syncs one file after the other until end.
func writeLayers(ctx context.Context, dir string, rng *rand.Rand, end time.Time) error {
	if err := sleep(ctx, time.Duration(rng.Int64N(int64(time.Second)))); err != nil {
		return err
	}

	content := make([]byte, maxLayerMiB<<20)
	for time.Now().Before(end) && ctx.Err() == nil {
		f, err := os.CreateTemp(dir, "layer")
		if err != nil {
			return err
		}
		_, err = f.Write(content[:(1+rng.IntN(maxLayerMiB))<<20])
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
