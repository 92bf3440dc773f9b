package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// writerRetryPause is a writer's pause after a put has failed.
const writerRetryPause = 100 * time.Millisecond

// writeLoad describes clients that each send one put after the other to one member.
type writeLoad struct {
	name, title string // name is the end of a row's name
	perMember   int
	pause       time.Duration // after each answer
}

var (
	noWrites   = writeLoad{title: "idle"}
	busyWrites = writeLoad{name: "busy", title: "busy", perMember: 3, pause: 20 * time.Millisecond}
)

// writers are the running clients of a writeLoad. They repeat a put until it succeeds, so they continue after a
// restart of their member.
type writers struct {
	conns   []*grpc.ClientConn
	cancel  context.CancelFunc
	last    chan struct{} // closed when no further write is to begin
	running sync.WaitGroup

	mu    sync.Mutex      // guards waits
	waits []time.Duration // of each write, from its first try until its answer
}

// start starts the clients. The members need not run yet. The caller must call close on the result.
func (l writeLoad) start(ctx context.Context, addresses []string) (*writers, error) {
	w := &writers{last: make(chan struct{})}
	ctx, w.cancel = context.WithCancel(ctx)
	value := []byte(values(valueSize)[0])

	for member, address := range addresses {
		conn, err := dial(address)
		if err != nil {
			w.close()
			return nil, err
		}
		w.conns = append(w.conns, conn)

		for i := range l.perMember {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "/registry/bench/%d-%d", member, i), Value: value}
			w.running.Go(func() { w.run(ctx, conn, put, l.pause) }) // ends with finish or close
		}
	}
	return w, nil
}

func (w *writers) run(ctx context.Context, conn *grpc.ClientConn, put *pb.PutRequest, pause time.Duration) {
	for ctx.Err() == nil {
		began := time.Now()
		repeatPut(ctx, conn, put)
		w.mu.Lock()
		w.waits = append(w.waits, time.Since(began))
		w.mu.Unlock()

		select {
		case <-w.last:
			return
		case <-time.After(pause):
		}
	}
}

// repeatPut sends a put until it succeeds or ctx ends.
func repeatPut(ctx context.Context, conn *grpc.ClientConn, put *pb.PutRequest) {
	for {
		try, cancel := context.WithTimeout(ctx, renewalTimeout)
		_, err := pb.NewKVClient(conn).Put(try, put)
		cancel()
		if err == nil || sleep(ctx, writerRetryPause) != nil {
			return
		}
	}
}

// finish waits for the writes that have begun, and returns how long each write took. It fails if it waits longer
// than limit.
func (w *writers) finish(limit time.Duration) ([]time.Duration, error) {
	close(w.last)
	timeout := time.AfterFunc(limit, w.cancel)
	w.running.Wait()

	if !timeout.Stop() {
		return nil, fmt.Errorf("a write was not answered within %v", limit)
	}
	return w.waits, nil
}

// close cancels all puts and waits for the clients.
func (w *writers) close() {
	w.cancel()
	w.running.Wait()
	for _, conn := range w.conns {
		conn.Close()
	}
}
