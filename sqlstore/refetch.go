package sqlstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"limpet/internal/wait"
)

const (
	// refetchTimeout is how long a read waits for a row from the sources.
	refetchTimeout = 5 * time.Second
	// mendTimeout is how long a scan waits for Mend.
	mendTimeout = 30 * time.Second
	// unknownCRC stands in the checksum of a row that was lost together with its head.
	unknownCRC = 1<<32 - 1
	// maxRunGap is how many revisions may lie between two rows that one call of a source asks for. The source
	// also returns the rows in between.
	maxRunGap = 64
)

// repairs reports damage, knows the sources of good rows, and has what reads and Mend know of each other.
type repairs struct {
	cfg        Config
	stopping   context.Context // ends at Interrupt or Close
	stop       context.CancelFunc
	refetching chan struct{} // of capacity 1; full while a read asks the sources
	replacing  chan struct{} // of capacity 1; full while a file is staged and swapped in
	// isAdoptionUnfinished is set if the last Adopt has failed, and may have staged its image. replacing guards it.
	isAdoptionUnfinished bool

	mu          sync.Mutex       // guards the fields below
	pausedUntil map[ID]time.Time // rows that no source had; reads do not ask again before that time
	lastReturn  time.Time        // of Config.LastReturn; a later one ends all pauses
	lost        map[ID]bool      // rows that the last Mend could not repair; false once a read has found one
	mendFailed  bool             // the last Mend has returned an error
	mendEnded   chan struct{}    // closed and replaced when Mend returns
}

func newRepairs(cfg Config) *repairs {
	r := &repairs{
		cfg: cfg, refetching: make(chan struct{}, 1), replacing: make(chan struct{}, 1),
		pausedUntil: make(map[ID]time.Time), mendEnded: make(chan struct{}),
	}
	r.stopping, r.stop = context.WithCancel(context.Background())
	return r
}

// endMend notes the result of Mend, and wakes the scans that wait for it.
func (r *repairs) endMend(lost []*Damage, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lost, r.mendFailed = make(map[ID]bool), err != nil
	for _, d := range lost {
		r.lost[d.ID] = true
	}
	clear(r.pausedUntil)
	close(r.mendEnded)
	r.mendEnded = make(chan struct{})
}

func (r *repairs) hasLost() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.lost) > 0
}

// isLost reports whether the last Mend has not found a row, and no read has found it since.
func (r *repairs) isLost(id ID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost[id]
}

// isPaused reports whether the sources have lacked a row a moment ago, and none has returned since.
func (r *repairs) isPaused(id ID) bool {
	var returned time.Time
	if r.cfg.LastReturn != nil {
		returned = r.cfg.LastReturn()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if returned.After(r.lastReturn) {
		r.lastReturn = returned
		clear(r.pausedUntil)
	}
	return time.Now().Before(r.pausedUntil[id])
}

// scanMended calls scan. If that finds damage that Mend may repair, it waits for Mend and calls scan again.
func (s *Store) scanMended(scan func() error) error {
	r := s.repairs
	r.mu.Lock()
	mendEnded, mendFailed := r.mendEnded, r.mendFailed
	r.mu.Unlock()
	err := scan()
	d, isDamage := errors.AsType[*Damage](err)
	if isDamage && r.isLost(d.ID) {
		_, _ = s.refetch(err) // a source may have returned
	}
	if !isDamage || r.cfg.Sources == nil || mendFailed || r.isLost(d.ID) {
		return err
	}
	ctx, cancel := context.WithTimeout(r.stopping, mendTimeout)
	defer cancel()
	if !wait.For(ctx.Done(), mendEnded) {
		return err
	}
	return scan()
}

// refetch returns the row that err names from the sources. It returns err if that names none, or no source has it.
func (s *Store) refetch(err error) (*storedRow, error) {
	d, isDamage := errors.AsType[*Damage](err)
	if !isDamage || d.ID == 0 || s.repairs.cfg.Sources == nil {
		return nil, err
	}
	r := s.repairs
	ctx, cancel := context.WithTimeout(r.stopping, refetchTimeout)
	defer cancel()
	select {
	case r.refetching <- struct{}{}:
		defer func() { <-r.refetching }()
	case <-ctx.Done():
		return nil, err
	}
	if r.isPaused(d.ID) {
		return nil, err
	}
	var missing, found *storedRow
	if s.readers.read(func(r *reader) error {
		missing = s.mem.headOf(r.conn, rowRequest{id: d.ID, key: d.Key})
		return nil
	}) != nil {
		return nil, err
	}
	began := time.Now()
	_, _ = findRows(ctx, s.repairs.sources(), []*storedRow{missing}, func(row *storedRow) error {
		found = row
		return nil
	})
	if found != nil && r.isLost(d.ID) { // only now is another Mend worth its cost
		r.mu.Lock()
		r.lost[d.ID] = false
		r.mu.Unlock()
		_ = r.noteDamage(err)
	}
	if found != nil {
		return found, nil
	}
	r.mu.Lock()
	r.pausedUntil[d.ID] = time.Now().Add(10 * time.Since(began)) // so asking takes a tenth of the time at most
	r.mu.Unlock()
	return nil, err
}

// headOf returns all that is known of a row but its value: from the file, or else from the index.
func (m *memState) headOf(c *conn, want rowRequest) *storedRow {
	row := new(storedRow)
	_ = c.query(c.adapt(sqlGetSize), func(cols []column) error {
		if c.decodeHead(cols, row) != nil {
			row.ID = 0
		}
		return errStop
	}, int64(want.id))
	if row.ID == want.id && c.hasChecksums {
		return row
	}
	return m.headInIndex(want)
}

// headInIndex returns what the index knows of a row.
func (m *memState) headInIndex(want rowRequest) *storedRow {
	// Of an older version, the index knows only whether it is a deletion. No read returns the numbers that are made up.
	row := &storedRow{Row: Row{ID: want.id, Key: want.key, Create: want.id.Rev(), Version: 1}, checksum: unknownCRC}
	m.mu.RLock()
	defer m.mu.RUnlock()
	switch e := m.index.get(want.key); {
	case e.head.id == want.id:
		row.Create, row.Version, row.Lease = e.head.create, e.head.version, e.head.lease
	case e.ids.before(want.id+1) == signedID(-want.id):
		row.Create, row.Version = 0, 0
	}
	return row
}

// findRows asks the sources for rows, of which the heads are given in ascending order. It calls fn for each row that
// it finds, and returns the others. The only errors are those of fn.
func findRows(
	ctx context.Context, sources Sources, missing []*storedRow, fn func(*storedRow) error,
) (left []*storedRow, err error) {
	f := &rowFinder{missing: make(map[ID]*storedRow), fn: fn}
	for _, head := range missing {
		f.missing[head.ID] = head
		f.offerValue(head, nil) // an empty value needs no source
	}
	isFound := func(head *storedRow) bool { return f.missing[head.ID] == nil }
	left = slices.DeleteFunc(slices.Clone(missing), isFound)
	if len(left) == 0 {
		return nil, f.err
	}
	for source := range sources(ctx) {
		f.askForRows(ctx, source, left)
		f.askForValues(ctx, source, left)
		left = slices.DeleteFunc(left, isFound)
		if len(left) == 0 || f.err != nil || ctx.Err() != nil {
			break
		}
	}
	return left, f.err
}

// rowFinder ignores the errors of sources: the next one may have the rows.
type rowFinder struct {
	missing map[ID]*storedRow
	fn      func(*storedRow) error
	err     error // the first one of fn
}

func (f *rowFinder) askForRows(ctx context.Context, source Source, heads []*storedRow) {
	for source.Rows != nil && len(heads) > 0 {
		n := 1
		for n < len(heads) && heads[n].ID.Rev()-heads[n-1].ID.Rev() <= maxRunGap {
			n++
		}
		if source.Rows(ctx, heads[0].ID, heads[n-1].ID+1, f.offerRow) != nil {
			return
		}
		heads = heads[n:]
	}
}

func (f *rowFinder) askForValues(ctx context.Context, source Source, heads []*storedRow) {
	for _, head := range heads {
		if source.Values == nil || f.missing[head.ID] == nil || valueCRCOf(head.checksum) == unknownCRC {
			continue
		}
		_ = source.Values(ctx, head.Key, func(value []byte) error {
			f.offerValue(head, value)
			return f.err
		})
	}
}

func (f *rowFinder) offerRow(r *Row, unixMilli int64) error {
	switch head := f.missing[r.ID]; {
	case head == nil || head.Key != r.Key:
	case valueCRCOf(head.checksum) != unknownCRC:
		f.offerValue(head, r.Value)
	case r.Check() == nil && r.Tombstone() == head.Tombstone():
		f.accept(&storedRow{Row: *r, time: unixMilli})
	}
	return f.err
}

func (f *rowFinder) offerValue(head *storedRow, value []byte) {
	if f.missing[head.ID] != nil && crcOf(value) == valueCRCOf(head.checksum) {
		row := *head
		row.Value = value
		f.accept(&row)
	}
}

func (f *rowFinder) accept(row *storedRow) {
	delete(f.missing, row.ID)
	if f.err == nil {
		f.err = f.fn(row)
	}
}
