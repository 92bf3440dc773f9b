package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// getKeys is the number of keys from which gets choose.
const getKeys = 10_000

// getLoad describes how many clients get, and how.
type getLoad struct {
	name         string
	clients      int
	members      int
	serializable bool
	rate, cpu    goal
}

// getRow measures gets of single keys, which are chosen at random from 10 000.
func getRow(l getLoad) *row {
	name, members, kind := l.name, l.members, "linearizable"
	if l.serializable {
		kind = "serializable"
	}
	clients := fmt.Sprintf("%d clients%s", l.clients, membersSuffix(members))
	r := &row{name: name, members: members, metrics: []metric{
		{id: name + ".rate", title: kind + " gets/s, " + clients, unit: "/s", floor: l.rate.floor, aim: l.rate.aim},
		{id: name + ".cpu", title: "server CPU per " + kind + " get, " + clients, unit: "µs", isCost: true,
			floor: l.cpu.floor, aim: l.cpu.aim},
		{id: name + ".p99", title: kind + " get latency p99" + membersSuffix(members), unit: "ms", isCost: true, secondary: true},
		{id: name + ".own", title: "load generator's CPU per " + kind + " get" + membersSuffix(members), unit: "µs", isCost: true,
			secondary: true},
	}}
	r.run = func(ctx context.Context, b *bench, r *row) error {
		return b.runRounds(ctx, r, func(ctx context.Context, s *side, round int) (sample, error) {
			return b.measureGets(ctx, s, l, round)
		})
	}
	return r
}

func (b *bench) measureGets(ctx context.Context, s *side, l getLoad, round int) (got sample, err error) {
	f, err := b.startFilled(ctx, s, filling{members: l.members, keys: getKeys, valueBytes: valueSize, clients: l.clients})
	if err != nil {
		return nil, err
	}
	defer func() { err = b.discardFilled(f, err) }()
	var opts []clientv3.OpOption
	if l.serializable {
		opts = append(opts, clientv3.WithSerializable())
	}
	return b.measureRequests(ctx, f, l.name, round, f.randomGets(opts...))
}
