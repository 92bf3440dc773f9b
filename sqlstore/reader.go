package sqlstore

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"limpet/internal/point"
	"limpet/internal/wait"
)

// reader is a connection for reading, with its prepared statements. Invariant: a transaction on it
// lasts only as long as one call of readers.read, so a checkpoint never waits long.
type reader struct {
	pool *readerPool
	conn *conn

	lookUpValues, lookUpSizes stmt // see lookUpQuery
	getKnown                  stmt // one row without ID and key, and without a value above some size
	begin, end                stmt
}

// inTransaction calls fn, whose statements then take SQLite's locks only once.
func (r *reader) inTransaction(fn func() error) error {
	if err := r.begin.exec(); err != nil {
		return err
	}
	err := fn()
	_ = r.end.exec() // after some errors, SQLite has ended the transaction itself
	return err
}

// readerPool has the connections for reading one file. When the store changes to another file, the
// pool is retired: idle readers are closed at once, the others when they are released. The adoption
// does not wait for them. What they still read is correct, since rows never change.
type readerPool struct {
	idle        chan *reader
	retired     chan struct{} // closed when the store no longer uses this pool
	openReaders *sync.WaitGroup
}

// readers lends the connections for reading the store's file, whichever file that is at the moment.
type readers struct {
	cfg     Config
	repairs *repairs
	pool    atomic.Pointer[readerPool] // nil once the store is closed
	open    sync.WaitGroup             // counts the connections, those of retired pools too
	// A read fills SQLite's cache. So the first one after a rest wakes the disk writer, which plans the next rest.
	hasRead atomic.Bool
	wakeups chan struct{}
}

func (rs *readers) openPool() (*readerPool, error) {
	p := &readerPool{
		idle:        make(chan *reader, rs.cfg.ReaderConns),
		retired:     make(chan struct{}),
		openReaders: &rs.open,
	}
	for range rs.cfg.ReaderConns {
		if err := p.add(rs.cfg.Path, rs.cfg.CacheBytes); err != nil {
			p.retire()
			return nil, fmt.Errorf("open %s for reading: %w", rs.cfg.Path, err)
		}
	}
	return p, nil
}

func (p *readerPool) add(path string, rowCacheBytes int64) error {
	// The kernel caches the file, too. A megabyte has the inner pages for a million rows, which saves one read of two.
	cacheSize := fmt.Sprintf("cache_size = -%d", min(max(rowCacheBytes/16>>10, 128), 1024))
	c, err := openReadOnly(path, append(slices.Clip(readerPragmas), cacheSize))
	if err != nil {
		return err
	}
	if err := c.checkSchema(); err != nil {
		return errors.Join(err, c.close())
	}
	c.db.Buffer()
	r := &reader{pool: p, conn: c}
	for to, sql := range map[*stmt]string{
		&r.lookUpValues: lookUpQuery("value"), &r.lookUpSizes: lookUpQuery("length(value)"), &r.getKnown: sqlGetKnown,
		&r.begin: "BEGIN", &r.end: "ROLLBACK",
	} {
		if *to, err = c.prepare(c.adapt(sql)); err != nil {
			return errors.Join(err, c.close())
		}
	}
	p.openReaders.Add(1)
	p.idle <- r
	return nil
}

// retire closes the pool. It must be called once, after readers.pool has been changed.
func (p *readerPool) retire() {
	close(p.retired)
	p.closeIdle()
}

// closeIdle closes the idle readers of a retired pool. It ignores errors, since these connections
// have only read.
func (p *readerPool) closeIdle() {
	for {
		select {
		case r := <-p.idle:
			_ = r.conn.close()
			p.openReaders.Done()
		default:
			return
		}
	}
}

// read calls fn with a reader, and reports the damage that fn finds.
func (rs *readers) read(fn func(*reader) error) error {
	r, err := rs.acquire()
	if err != nil {
		return err
	}
	defer r.release()
	if err := point.At(rs.cfg.Path, "read"); err != nil {
		return err
	}
	if !rs.hasRead.Load() && !rs.hasRead.Swap(true) {
		wait.Signal(rs.wakeups)
	}
	err = fn(r)
	if errors.Is(err, ErrUnreadable) {
		_ = r.conn.exec("PRAGMA shrink_memory") // the disk may return the page rightly next time
	}
	return rs.repairs.noteDamage(err)
}

func (rs *readers) acquire() (*reader, error) {
	for {
		p := rs.pool.Load()
		if p == nil {
			return nil, ErrClosed
		}
		select {
		case r := <-p.idle:
			return r, nil
		case <-p.retired:
		}
	}
}

// release puts a reader back into its pool. It first puts it back and then looks at retired;
// retire closes retired first and then closes idle readers. So one of the two closes the reader.
func (r *reader) release() {
	p := r.pool
	p.idle <- r
	if wait.IsClosed(p.retired) {
		p.closeIdle()
	}
}
