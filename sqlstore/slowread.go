package sqlstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// slowRead is how long a read waits for the disk before it asks the other members, and then between two attempts.
const slowRead = 500 * time.Millisecond

// readWorkers read the file for callers that must be able to stop waiting. They are not started for each read, since a
// new goroutine would have to grow its stack for SQLite.
type readWorkers struct {
	cfg      Config
	stopping <-chan struct{}
	jobs     chan func()
	isLate   atomic.Bool // a read has taken longer than slowRead, and none has ended since
	running  sync.WaitGroup
}

// start starts a goroutine for each reader. Owner: the Store; they end with ctx.
func (w *readWorkers) start(ctx context.Context, cfg Config) {
	w.cfg, w.stopping, w.jobs = cfg, ctx.Done(), make(chan func())
	for range cfg.ReaderConns {
		w.running.Go(func() {
			for {
				select {
				case job := <-w.jobs:
					job()
				case <-ctx.Done():
					return
				}
			}
		})
	}
}

// readOrAsk returns the result of fromDisk. While that is late, it calls fromOther for the other members, and returns
// the first result without an error. fromDisk may then still run, so it must share no memory that the caller changes.
// A slow disk is not damage, and causes no error: if no member has the rows, the read waits.
func readOrAsk[T any](
	w *readWorkers, fromDisk func() (T, error), fromOther func(context.Context, Source) (T, error),
) (T, error) {
	isAlone := w.cfg.IsAlone != nil && w.cfg.IsAlone()
	if w.cfg.OtherMembers == nil || isAlone {
		return fromDisk()
	}
	var result T
	var err error
	reading, endReading := context.WithCancel(context.Background())
	defer endReading()
	job := func() {
		result, err = fromDisk()
		w.isLate.Store(false)
		endReading()
	}
	late := time.NewTimer(slowRead)
	defer late.Stop()
	if w.isLate.Load() {
		late.Reset(0)
	}
	for jobs := w.jobs; ; {
		select {
		case jobs <- job:
			jobs = nil
		case <-reading.Done():
			return result, err
		case <-w.stopping:
			return fromDisk()
		case <-late.C:
			w.isLate.Store(true)
			if answer, ok := askOthers(reading, w.cfg.OtherMembers, fromOther); ok {
				return answer, nil
			}
			late.Reset(slowRead)
		}
	}
}

func askOthers[T any](ctx context.Context, others Sources, ask func(context.Context, Source) (T, error)) (T, bool) {
	ctx, cancel := context.WithTimeout(ctx, refetchTimeout)
	defer cancel()
	for source := range others(ctx) {
		if answer, err := ask(ctx, source); err == nil {
			return answer, true
		}
	}
	return *new(T), false
}

var errRowsMissing = errors.New("the member lacks these rows")

// rowsFrom does what readRows does, at a source. It may leave out any row, but not all. want may have an ID twice.
func (m *memState) rowsFrom(ctx context.Context, source Source, want []rowRequest, room int64) ([]*Row, error) {
	rows := make([]*Row, len(want))
	var heads []*storedRow
	finder := &rowFinder{missing: make(map[ID]*storedRow)}
	for _, w := range want {
		if finder.missing[w.id] == nil {
			finder.missing[w.id] = m.headInIndex(w)
			heads = append(heads, finder.missing[w.id])
		}
	}
	finder.fn = func(row *storedRow) error {
		rows[slices.IndexFunc(want, func(w rowRequest) bool { return w.id == row.ID })] = &row.Row
		room -= row.size()
		if room <= 0 {
			return errStop
		}
		return nil
	}
	finder.askForRows(ctx, source, heads)
	if len(finder.missing) == len(heads) {
		return nil, errRowsMissing
	}
	return rows, nil
}

// historyFrom does what diskHistory does, at a source. The caller must then compare from with the floor.
func (m *memState) historyFrom(ctx context.Context, source Source, span Span, from ID, to int64) (*historyPart, error) {
	first, end := from, MakeID(min(to+1, from.Rev()+historyRows), 0) // the source sends the rows of all keys
	part := &historyPart{span: span, next: end}
	next, found := first, int64(0)
	err := source.Rows(ctx, first, end, func(row *Row, _ int64) error {
		if row.ID < next || row.ID >= end || row.Check() != nil {
			return errRowsMissing
		}
		if err := part.add(row); err != nil {
			end = row.ID
			return err
		}
		next = row.ID + 1
		found++
		return nil
	})
	if err != nil && !errors.Is(err, errStop) {
		return nil, err
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	if found != m.index.ids.between(first, end) && m.checkFloor(from.Rev()) == nil {
		return nil, errRowsMissing
	}
	return part, nil
}
