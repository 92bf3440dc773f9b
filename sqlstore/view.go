package sqlstore

import "errors"

// View reads the state at one revision. It is a plain value that needs no closing. If a compaction
// raises the floor above its revision, its methods return ErrCompacted. It is safe for concurrent
// use.
type View struct {
	s    *Store
	rev  int64
	hold *hold // may be nil
	// below, unless it is 0, hides the changes of rev from this ID on.
	below ID
}

// View returns the newest published state.
func (s *Store) View() View { return View{s: s, rev: s.mem.current.Load()} }

// At returns the state at a revision. It returns ErrFuture if there is no such revision yet, and
// ErrCompacted if it is below the floor. The floor itself can be read.
func (s *Store) At(rev int64) (View, error) {
	if rev > s.mem.current.Load() {
		return View{}, ErrFuture
	}
	if rev < s.mem.floor.Load() {
		return View{}, ErrCompacted
	}
	return View{s: s, rev: rev}, nil
}

// Rev returns the revision of the view.
func (v View) Rev() int64 { return v.rev }

// Store returns the store that the view reads from.
func (v View) Store() *Store { return v.s }

// RangeOptions limit what Range returns.
type RangeOptions struct {
	Limit     int  // highest number of rows; 0: no limit
	KeysOnly  bool // return rows without values
	NoLeases  bool // with KeysOnly: rows may lack their leases, so that old versions need not be read
	CountOnly bool // return no rows
	NoCount   bool // stop at the limit; Count is then the number of rows returned
}

// Range is the result of View.Range: the rows in the order of their keys, and the number of keys in
// the range. Unless RangeOptions.NoCount is set, Count does not depend on the limit.
type Range struct {
	Rows  []*Row
	Count int
}

// End converts the range_end of a request. If the request means a single key, single is true. Else
// it means the keys [key, end), or all from key on if end is empty; rangeEnd is the single byte 0
// then.
func End(key, rangeEnd []byte) (end string, single bool) {
	switch {
	case len(rangeEnd) == 0:
		return "", true
	case len(rangeEnd) == 1 && rangeEnd[0] == 0:
		return "", false
	}
	return string(rangeEnd), false
}

// Get returns the version of key at the view's revision, or nil if the key does not exist there.
func (v View) Get(key string) (*Row, error) {
	id, row := v.find(key)
	if id != 0 && row == nil {
		var err error
		if row, err = v.fetchOne(id, key); err != nil {
			return nil, err
		}
	}
	return row, v.checkFloor()
}

// GetFromMemory is like Get, but never waits for the disk. ok is false if Get would read the disk,
// or return an error.
func (v View) GetFromMemory(key string) (row *Row, ok bool) {
	row, _, ok = v.Locate(key)
	return row, ok
}

// find returns the ID of the version of key, and its row if that is in the tail. The ID is 0 if the
// key does not exist.
func (v View) find(key string) (ID, *Row) {
	v.s.mem.mu.RLock()
	defer v.s.mem.mu.RUnlock()
	e := v.s.mem.index.get(key)
	if ver, ok := v.versionOf(&e); ok {
		return ver.id, v.s.mem.tail.row(ver.id)
	}
	return 0, nil
}

// versionOf is entry.at for the view.
func (v View) versionOf(e *entry) (version, bool) {
	if v.below == 0 || e.head.id < v.below {
		return e.at(v.rev)
	}
	id := e.ids.before(v.below)
	return version{id: id.id()}, id > 0
}

// checkFloor returns ErrCompacted if the compaction floor is above the view's revision. Call it
// after reading: then what was read is complete if it returns nil.
func (v View) checkFloor() error {
	floor := v.s.mem.floor.Load()
	if v.hold != nil && !v.hold.released.Load() {
		floor = v.hold.floor
	}
	needed := v.rev
	if v.below != 0 { // it shows versions that the rest of its revision has replaced
		needed--
	}
	if needed < floor {
		return ErrCompacted
	}
	return nil
}

// indexChunk is how many keys are visited each time mu is locked. That takes some tens of
// microseconds.
const indexChunk = 256

// Range returns the keys in [key, end). If end is empty, it returns all keys from key on.
func (v View) Range(key, end string, o RangeOptions) (Range, error) {
	var (
		res  Range
		want []rowRequest
		from = key
		more = true
	)
	for more {
		from, more, _ = v.rangeChunk(from, end, o, &res, &want)
	}
	if len(want) > 0 {
		if _, err := v.fetch(want, res.Rows, noByteLimit); err != nil {
			return Range{}, err
		}
	}
	return res, v.checkFloor()
}

// rangeChunk adds up to indexChunk keys of the index to res, beginning at key from, and to want the
// rows that must be read from disk. If more is true, the next call must begin at next. keyBytes is the
// size of the keys that it has added; it stops early if they are long.
func (v View) rangeChunk(
	from, end string, o RangeOptions, res *Range, want *[]rowRequest,
) (next string, more bool, keyBytes int) {
	s := v.s
	s.mem.mu.RLock()
	defer s.mem.mu.RUnlock()
	n := 0
	s.mem.index.ascend(from, func(key []byte, e *entry) bool {
		if end != "" && string(key) >= end {
			return false
		}
		if n == indexChunk || keyBytes >= readAheadBytes {
			next, more = string(key), true
			return false
		}
		n++
		ver, ok := v.versionOf(e)
		if !ok {
			return true
		}
		full := o.Limit > 0 && len(res.Rows) >= o.Limit
		if full && o.NoCount {
			return false
		}
		res.Count++
		if o.CountOnly || full {
			return true
		}
		if o.KeysOnly && o.NoLeases && ver.version == 0 {
			ver = s.mem.index.derive(e, ver.id)
		}
		row := s.mem.tail.row(ver.id)
		switch {
		case o.KeysOnly && ver.version != 0:
			row = &Row{ID: ver.id, Create: ver.create, Version: ver.version, Lease: ver.lease, Key: string(key)}
		case row == nil:
			*want = append(*want, rowRequest{ver.id, string(key), len(res.Rows)})
		}
		res.Rows = append(res.Rows, row)
		keyBytes += len(key)
		return true
	})
	return next, more, keyBytes
}

// lookup returns what the index knows of the version of key at the view's revision, without reading
// a row: everything if it is the newest version, else only its ID. It returns false if the key does
// not exist there.
func (v View) lookup(key string) (version, bool) {
	v.s.mem.mu.RLock()
	defer v.s.mem.mu.RUnlock()
	e := v.s.mem.index.get(key)
	return v.versionOf(&e)
}

// Meta returns the version of key at the view's revision, or nil if the key does not exist there.
// Value may be missing: for the newest version of a key, Meta reads no row.
func (v View) Meta(key string) (*Row, error) {
	ver, ok := v.lookup(key)
	if !ok {
		return nil, v.checkFloor()
	}
	if ver.version == 0 {
		return v.Get(key)
	}
	return &Row{ID: ver.id, Create: ver.create, Version: ver.version, Lease: ver.lease, Key: key}, v.checkFloor()
}

// IsCompacted reports whether err is ErrCompacted.
func IsCompacted(err error) bool { return errors.Is(err, ErrCompacted) }

// Past returns the state at an earlier revision. It returns ErrFuture if rev is later than the
// view's revision, and ErrCompacted if it is below the floor.
func (v View) Past(rev int64) (View, error) {
	if rev > v.rev {
		return View{}, ErrFuture
	}
	at := View{s: v.s, rev: rev, hold: v.hold}
	return at, at.checkFloor()
}
