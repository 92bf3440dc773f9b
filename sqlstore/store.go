package sqlstore

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"limpet/internal/memory"
	"limpet/internal/point"
)

// Config has the settings of a store. Numbers and durations that are 0 get the default in their
// comment.
type Config struct {
	Path string // the database file; its folder must exist
	// Owner is the member that the file belongs to; 0 if it belongs to none. A database fits only
	// the raft log of the same member. So the owner is written into the file, and Open refuses a
	// file of another owner.
	Owner uint64
	// RecordsOnly opens the store without reading or checking a row. The caller must not read or change keys.
	RecordsOnly bool

	// MemoryBytes is the memory for rows, of which a quarter is left to the raft log. If it is little, the defaults
	// of the sizes below are lower. 0 stands for the part of the process's memory that is planned for this.
	MemoryBytes int64

	// If changes keep coming, they may wait for six times FlushAge.
	FlushBytes  int64         // flush when so many bytes are not in SQLite; 2 MiB
	FlushAge    time.Duration // flush when the oldest change that is not in SQLite is this old; 10 s
	MaxPending  int64         // Publish blocks while so many bytes are not in SQLite; 32 MiB
	TailBytes   int64         // bytes of flushed commits kept in memory; 2 MiB, negative: none
	CacheBytes  int64         // bytes of rows read from disk that are kept in memory; 16 MiB
	SpareBytes  int64         // memory that makes large jobs faster; what the sizes above leave, up to 128 MiB
	ReaderConns int           // number of SQLite connections for reading; 2
	// ShrinkAbove is the size of the file above which a compaction gives back all free pages; 0 or less: none.
	ShrinkAbove int64
	// JournalBytes bounds the memory of the Journal; 0: there is none.
	JournalBytes int64
	// Heartbeats says which changes are not flushed after FlushAge.
	Heartbeats Heartbeats

	// Sources may have good copies of damaged rows; nil: there are none. If it is set, the caller must answer
	// Observer.Damage with a call of Mend, since some reads wait for that.
	Sources Sources
	// LastReturn, if set, returns the last time at which one of Sources became reachable.
	LastReturn func() time.Time
	// OtherMembers are asked for rows while the disk does not answer a read; nil: reads wait for it.
	OtherMembers Sources
	// IsAlone, if set, reports whether OtherMembers certainly has none now. That makes reads faster.
	IsAlone func() bool

	Logger *slog.Logger
	// Observe has functions that are called after each step on disk. They must not block.
	Observe Observer
	// BeforeWrite, if set, is called before each transaction. If it returns an error, the transaction
	// fails. It is for tests with a disk that stalls or fails.
	BeforeWrite func() error
}

// Observer has functions that receive how long the disk writer's work took. Each may be nil.
type Observer struct {
	Flush      func(took time.Duration, rows int)
	Compaction func(took time.Duration, rows int)
	Slice      func(took time.Duration) // one step of a compaction
	Hash       func(took time.Duration)
	Image      func(took time.Duration)
	Defragment func(took time.Duration)
	Failed     func()        // called when writing to the database has failed
	Damage     func(*Damage) // called each time that damage is found in the open database

	// These receive what was written to SQLite's WAL, and to the database file.
	WALWritten, Checkpointed func(bytes, syncs int64)
	// Rewritten receives what was written for a new copy of the whole file.
	Rewritten func(bytes, syncs int64)
}

func (c Config) withDefaults() Config {
	eighth := cmp.Or(c.MemoryBytes, memory.PlanFor(memory.Limit()).Store) / 8
	c.FlushBytes = cmp.Or(c.FlushBytes, min(2<<20, 2*eighth))
	c.MaxPending = cmp.Or(c.MaxPending, min(32<<20, 3*eighth))
	c.TailBytes = cmp.Or(c.TailBytes, min(2<<20, eighth))
	c.CacheBytes = cmp.Or(c.CacheBytes, min(16<<20, 2*eighth))
	c.SpareBytes = cmp.Or(c.SpareBytes, min(128<<20, 6*eighth-c.MaxPending-c.TailBytes-c.CacheBytes))
	c.FlushAge = cmp.Or(c.FlushAge, 10*time.Second)
	c.Heartbeats.MaxAge = cmp.Or(c.Heartbeats.MaxAge, 10*time.Minute)
	c.ReaderConns = cmp.Or(c.ReaderConns, 2)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// Store is the MVCC store. Any goroutine may call the methods that read. The Writer belongs to one
// goroutine.
type Store struct {
	cfg        Config
	log        *slog.Logger
	mem        memState
	spare      spareMemory
	readers    readers
	diskWriter *diskWriter
	writer     *Writer
	repairs    *repairs
	workers    readWorkers
	journal    *Journal // nil: there is none
	openedAt   Moment   // the revision that the store had when it was opened, and the time of that

	durable atomic.Uint64 // raft index of the state that is synced in SQLite
	logged  atomic.Uint64 // see SetLogged

	adopting atomic.Bool // Adopt runs
	// appliedWaits has the goroutines that wait until applied reaches some index.
	appliedWaits appliedWaits
}

// Open opens the store, or creates it, and builds the key index by one sequential scan of the file.
func Open(cfg Config) (*Store, error) {
	cfg = cfg.withDefaults()
	s := &Store{cfg: cfg, log: cfg.Logger, repairs: newRepairs(cfg)}
	s.mem.cache = newRowCache(cfg.CacheBytes)
	s.spare.giveBack(cfg.SpareBytes - cfg.SpareBytes/compactionShare)
	s.readers = readers{cfg: cfg, repairs: s.repairs, wakeups: make(chan struct{}, 1)}
	s.appliedWaits.nextIndex.Store(noWaits)
	s.logged.Store(AllLogged)
	if cfg.JournalBytes > 0 {
		s.journal = &Journal{s: s, grown: make(chan struct{}, 1), maxBytes: cfg.JournalBytes}
	}
	distrustCaches(cfg.Path)
	if err := cleanUpSwap(cfg.Path); err != nil {
		return nil, fmt.Errorf("finish a database replacement that a crash interrupted: %w", err)
	}
	if err := removeIfExists(cfg.Path + buildingSuffix); err != nil { // of an interrupted SetChecksums
		return nil, err
	}
	if err := removeUnreadableWALIndex(cfg.Path); err != nil {
		return nil, err
	}
	if err := createIfMissing(cfg.Path); err != nil {
		return nil, fmt.Errorf("unable to open %s: %w", cfg.Path, err)
	}
	// SQLite gives its other files the mode of this one.
	if f, err := point.OpenFile(cfg.Path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, fmt.Errorf("unable to open %s: %w", cfg.Path, err)
	} else if err := f.Close(); err != nil {
		return nil, err
	}
	w, err := openForWriting(cfg.Path)
	if err != nil {
		return nil, explainUnreadable(cfg.Path, err)
	}
	if s.diskWriter, err = newDiskWriter(s, w); err != nil {
		_ = w.conn.close()
		return nil, explainUnreadable(cfg.Path, err)
	}
	s.openedAt = Moment{Rev: s.mem.current.Load(), Time: time.Now().UnixMilli()}
	s.writer = &Writer{s: s, rev: s.mem.current.Load(), floor: s.mem.floor.Load()}
	go s.diskWriter.run() // Owner: Store; ends with Close.
	s.workers.start(s.repairs.stopping, cfg)
	return s, nil
}

// Writer returns the store's only writer. Only one goroutine at a time may use it.
func (s *Store) Writer() *Writer { return s.writer }

// Rev returns the newest published revision.
func (s *Store) Rev() int64 { return s.mem.current.Load() }

// Floor returns the compaction floor, which is the oldest revision that can be read; -1 if the
// store was never compacted.
func (s *Store) Floor() int64 { return s.mem.floor.Load() }

// Applied returns the raft index of the published state. Invariant (I3): Durable <= Applied.
func (s *Store) Applied() uint64 { return s.mem.applied.Load() }

// Newest returns the newest published revision together with the raft index of its state: every
// member that has applied this index has this revision. Calling Applied and then Rev may return
// numbers of two different states.
func (s *Store) Newest() (index uint64, rev int64) {
	s.mem.mu.RLock()
	defer s.mem.mu.RUnlock()
	return s.mem.applied.Load(), s.mem.current.Load()
}

// Durable returns the highest raft index whose effects are synced in SQLite.
func (s *Store) Durable() uint64 { return s.durable.Load() }

// load sets the store's state from the file, which is at a position, and opens the connections for reading.
func (s *Store) load(c *conn, at position) (err error) {
	if at.hasOwner && at.owner != s.cfg.Owner {
		const text = "%s belongs to member %x, not to %x: " +
			"a database only works with the raft log of the same member; restore the whole data directory"
		return fmt.Errorf(text, s.cfg.Path, at.owner, s.cfg.Owner)
	}
	index := newKeyIndex()
	if !s.cfg.RecordsOnly {
		readAhead(s.cfg.Path, memory.Limit()/2)
		if index, err = scanIndex(c, at, headsOnly, anyRoom); err != nil {
			return fmt.Errorf("%s: %w", s.cfg.Path, err)
		}
	}
	readers, err := s.readers.openPool()
	if err != nil {
		return err
	}
	s.replaceState(index, at, readers)
	return nil
}

// replaceState replaces the whole state in memory by that of a database file, and returns the
// previous pool of readers. All of it changes in one step under mu. So a goroutine that first looks
// at index or tail under mu, and then acquires a reader, gets a reader of the same file or of a
// newer one.
func (s *Store) replaceState(index *keyIndex, at position, readers *readerPool) (old *readerPool) {
	s.mem.mu.Lock()
	defer s.mem.mu.Unlock()
	s.mem.dropHoldsLocked()
	if j := s.journal; j != nil {
		j.entries, j.bytes, j.after = nil, 0, at.applied
	}
	s.mem.index = index
	s.mem.tail = tail{maxBytes: s.cfg.TailBytes, flushed: at.rev}
	s.mem.flushBuffer = flushBuffer{records: make(map[recordKey][]byte)}
	s.mem.current.Store(at.rev)
	s.mem.floor.Store(at.floor)
	s.mem.applied.Store(at.applied)
	s.durable.Store(at.applied)
	return s.readers.pool.Swap(readers)
}

// Records calls fn for each stored record of a kind, ordered by name. It reads only the file, not
// what waits to be written: call it before the first write.
func (s *Store) Records(kind string, fn func(name string, data []byte) error) error {
	return s.readers.read(func(r *reader) error { return r.conn.recordsOfKind(kind, fn) })
}

// RecordReader is a function like Store.Records.
type RecordReader func(kind string, fn func(name string, data []byte) error) error

func (c *conn) recordsOfKind(kind string, fn func(name string, data []byte) error) error {
	return c.query(c.adapt(sqlRecords), func(cols []column) error {
		record, _, err := c.decodeRecord(cols)
		if err != nil {
			return err
		}
		return fn(record.Name, record.Data)
	}, kind)
}

// Stats has the current sizes of a store, for metrics and status.
type Stats struct {
	Keys      int   // keys that exist at the newest revision
	Pending   int64 // bytes not yet in SQLite
	Size      int64 // FileBytes + Pending
	SizeInUse int64 // Size without the free pages of the file
	Rows      int64 // rows written to SQLite since the store was opened
	FileBytes int64 // bytes of the pages of the database, without SQLite's WAL
	// KeyBytes is the memory of the key index, with older versions, tombstones and the keys of leases. The next start
	// needs no more, nor does another member with the same rows.
	KeyBytes int64
}

// Stats returns the current sizes.
func (s *Store) Stats() Stats {
	s.mem.mu.RLock()
	st := Stats{Keys: s.mem.index.liveKeys, Pending: s.mem.pendingLocked(), KeyBytes: s.mem.index.bytes()}
	s.mem.mu.RUnlock()
	st.FileBytes = s.diskWriter.fileBytes.Load()
	st.Size = st.FileBytes + st.Pending
	st.SizeInUse = s.diskWriter.usedBytes.Load() + st.Pending
	st.Rows = s.diskWriter.rowsWritten.Load()
	return st
}

// Err returns the error that currently keeps the disk writer from writing; nil if there is none.
// The disk writer tries again, unless the error says that the store must be opened again.
func (s *Store) Err() error {
	if p := s.diskWriter.err.Load(); p != nil {
		return *p
	}
	return nil
}

// Close flushes what is published and closes the file. It may be called twice. The Writer must not
// be used any more when Close is called.
func (s *Store) Close() error {
	s.repairs.stop()
	s.workers.running.Wait()
	return s.diskWriter.stop()
}

// stringOf returns b as a string without copying it. b must not change afterwards.
func stringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
