package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"limpet/cluster"
	"limpet/internal/invariants"
	"limpet/internal/wait"
)

// stopStep is a step of stopping a member. The steps are not the reverse of the start: the ports for clients open
// first, and must close before the parts that answer on them.
type stopStep int

const (
	// stepHandOver comes first, so that requests which run meanwhile are answered by the next leader.
	stepHandOver stopStep = iota
	// stepEndStreams ends watches and keepalives with an error that makes clients try another member. They would
	// not end by themselves.
	stepEndStreams
	stepClosePorts
	// stepDrain stops the servers of gRPC and HTTP. Raft still runs, so that running writes get their answers.
	stepDrain
	stepCloseHelpers // the gateway and the beacon
	// stepEndWork cancels the background work, so the backup begins its last shipment. Then it ends all waits for
	// the disk: raft could not close while it waits for a database that cannot be written.
	stepEndWork
	// stepDisconnect closes raft, and then its connections to the other members.
	stepDisconnect
	// stepWait waits for the goroutines. The last shipment of the backup reads the database.
	stepWait
	// stepCloseFiles writes what was applied to the database. Only then may another process lock the data directory.
	stepCloseFiles
	stopSteps
)

// lifecycle knows how far a member has come, owns its goroutines, and closes what was opened. So a start that fails
// half-way stops in the same way as a member that serves.
type lifecycle struct {
	built        chan struct{} // closed when the database, the raft log and the services are open
	servingLocal chan struct{} // closed when the member serves clients, at least without a leader
	serving      chan struct{} // closed when the member serves all requests
	stopping     chan struct{} // closed when stop begins

	failed        chan error  // why the member cannot go on
	leavesCluster atomic.Bool // the member stops to join another cluster, since its own has no data

	wg      sync.WaitGroup
	closers [stopSteps][]func() error // a stack for each step; only the goroutine of Start adds to them
	stop    func() error              // runs the closers once, and returns the same error each time
	stopMu  sync.RWMutex              // held for writing while stopping is closed
}

func newLifecycle() *lifecycle {
	l := &lifecycle{
		built: make(chan struct{}), servingLocal: make(chan struct{}), serving: make(chan struct{}),
		stopping: make(chan struct{}), failed: make(chan error, 4),
	}
	l.stop = sync.OnceValue(l.runClosers)
	l.callAt(stepWait, l.wg.Wait)
	return l
}

// closeAt makes stop call closer in a step, before the closers that the step has already. stop returns its error.
func (l *lifecycle) closeAt(step stopStep, closer func() error) {
	invariants.Equal("a closer is added after the stop has begun", wait.IsClosed(l.stopping), false)
	l.closers[step] = append(l.closers[step], closer)
}

// callAt is closeAt for a function without an error.
func (l *lifecycle) callAt(step stopStep, fn func()) {
	l.closeAt(step, func() error {
		fn()
		return nil
	})
}

func (l *lifecycle) runClosers() error {
	l.stopMu.Lock()
	close(l.stopping)
	l.stopMu.Unlock()
	var errs []error
	for _, stack := range l.closers {
		for _, closer := range slices.Backward(stack) {
			errs = append(errs, closer())
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	return nil
}

// goUntilStop runs fn in a goroutine that Stop waits for. It does nothing once Stop has begun.
func (l *lifecycle) goUntilStop(fn func()) {
	l.stopMu.RLock()
	defer l.stopMu.RUnlock()
	if !wait.IsClosed(l.stopping) {
		l.wg.Go(fn)
	}
}

// fail makes the member stop because of err. Only the first call counts.
func (l *lifecycle) fail(err error) {
	if errors.Is(err, cluster.ErrJoinOther) {
		l.leavesCluster.Store(true)
	}
	wait.TrySend(l.failed, err)
}

// runStage runs a stage of the start. If fail is called meanwhile, the stage's context ends, and the error has that
// failure. The context also ends with the stage.
func (l *lifecycle) runStage(ctx context.Context, stage func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// Owner: this call; ends with it.
	l.wg.Go(func() {
		select {
		case err := <-l.failed:
			l.fail(err) // for the next reader, since the stage may have succeeded meanwhile
			cancel(err)
		case <-ctx.Done():
		}
	})

	err := stage(ctx)
	hasFailed := ctx.Err() != nil && !errors.Is(context.Cause(ctx), context.Canceled)
	if err != nil && hasFailed && !errors.Is(err, context.Cause(ctx)) {
		return context.Cause(ctx)
	}
	return err
}

// awaitStage is for a stage that only waits until isDone returns true.
func awaitStage(ctx context.Context, isDone func() bool) error {
	for !isDone() {
		if !wait.Sleep(ctx.Done(), 50*time.Millisecond) {
			return fmt.Errorf("stopped before the member was ready: %w", ctx.Err())
		}
	}
	return nil
}
