package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The data that is written before the restarts.
const (
	restartPasses = 10 // how often each key is written
	restartPrefix = "/registry/bench/"
)

// restartRow measures a start with existing data, from exec until a linearizable get is answered. The data is
// written once for each side. Then each side is started and cleanly stopped in turn.
func restartRow() *row {
	r := &row{name: "restart", metrics: []metric{
		{id: "restart.ready", title: "restart with 1 M revisions", unit: "s", isCost: true, floor: 1, aim: 0.5},
		{id: "restart.cpu", title: "server CPU of the restart", unit: "s", isCost: true, secondary: true},
		{id: "restart.rss", title: "RSS after the restart", unit: "MiB", isCost: true, secondary: true},
		{id: "restart.anon", title: "RssAnon after the restart", unit: "MiB", isCost: true, secondary: true},
		{id: "restart.disk", title: "data folder before the restart", unit: "MiB", isCost: true, secondary: true},
		{id: "restart.fill", title: "time to write the revisions", unit: "s", isCost: true, secondary: true},
	}}
	r.run = measureRestarts
	return r
}

// setRestartTitle puts the number of revisions into the title of the restart row.
func setRestartTitle(r *row, revisions int) {
	r.metrics[0].title = fmt.Sprintf("restart with %s revisions", formatCount(revisions))
}

func measureRestarts(ctx context.Context, b *bench, r *row) error {
	setRestartTitle(r, b.config.revisions)
	type restartData struct {
		config  serverConfig
		figures sample // of writing the data
	}
	data := map[*side]restartData{}
	defer func() {
		for _, d := range data {
			d.config.removeFiles()
		}
	}()
	return b.runRounds(ctx, r, func(ctx context.Context, s *side, _ int) (got sample, err error) {
		if _, ok := data[s]; !ok {
			config, figures, err := b.makeRevisions(ctx, s)
			if config.dir != "" {
				data[s] = restartData{config, figures}
			}
			if err != nil {
				return nil, err
			}
		}
		d := data[s]
		v, err := s.start(ctx, d.config)
		if err != nil {
			return nil, err
		}
		defer func() { err = v.killAndExplain(err) }()
		cost, err := v.cost()
		if err != nil {
			return nil, err
		}
		mem, err := v.memory()
		if err != nil {
			return nil, err
		}
		got = sample{"restart.ready": v.ready.Seconds(), "restart.cpu": cost.cpu.Seconds(),
			"restart.rss": mib(mem.rss), "restart.anon": mib(mem.anon)}
		if err := b.checkRestarted(ctx, v); err != nil {
			return nil, err
		}
		for id, value := range d.figures {
			got[id] = value
		}
		return got, v.stop()
	})
}

// makeRevisions writes the data for the restarts and stops the server.
func (b *bench) makeRevisions(ctx context.Context, s *side) (config serverConfig, figures sample, err error) {
	c, err := b.startEmptyCluster(ctx, s, 1)
	if err != nil {
		return serverConfig{}, nil, err
	}
	v := c.members[0]
	defer func() { err = v.killAndExplain(err) }()
	p, err := newPool(ctx, s, c.addresses(), maxConns)
	if err != nil {
		return v.config, nil, err
	}
	defer p.close()
	began := time.Now()
	ks := newKeyspace(restartPrefix, b.config.revisions/restartPasses)
	if err := p.fill(ctx, ks, valueSize, restartPasses); err != nil {
		return v.config, nil, err
	}
	took := time.Since(began)
	p.close()
	if err := v.stop(); err != nil {
		return v.config, nil, err
	}
	if err := syncFolder(v.config.dir); err != nil { // writing the page cache must not slow down the first restart
		return v.config, nil, err
	}
	disk, err := folderSize(v.config.dir)
	b.say("restart: %s wrote %d revisions in %.0f s", s.name, b.config.revisions, took.Seconds())
	return v.config, sample{"restart.disk": mib(disk), "restart.fill": took.Seconds()}, err
}

// checkRestarted returns an error unless the server has every key and every revision. Its time is not
// measured.
func (b *bench) checkRestarted(ctx context.Context, v *server) error {
	conn, err := dial(v.address())
	if err != nil {
		return err
	}
	defer conn.Close()
	resp, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{CountOnly: true, Key: []byte(restartPrefix),
		RangeEnd: []byte(clientv3.GetPrefixRangeEnd(restartPrefix))})
	if err != nil {
		return err
	}
	if want := int64(b.config.revisions / restartPasses); resp.Count != want || resp.Header.Revision < int64(b.config.revisions) {
		return fmt.Errorf("after the restart %d keys at revision %d, want %d at %d or more",
			resp.Count, resp.Header.Revision, want, b.config.revisions)
	}
	return nil
}
