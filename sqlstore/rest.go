package sqlstore

import (
	"time"

	"limpet/sqlstore/internal/sqlite"
)

// quietTailShare says that a store with few writes keeps one part in so many of its tail. That is still a minute of
// an idle Kubernetes.
const quietTailShare = 16

// noteRead plans a rest, since a read fills SQLite's cache. Any goroutine may call it.
func (d *diskWriter) noteRead() {
	if !d.hasRead.Load() && !d.hasRead.Swap(true) {
		d.wake(wakeAge)
	}
}

// restIfDue gives back the memory that only a busy store needs: FlushAge after a read or a flush, unless another flush
// comes first. It returns after how long it must be called again.
func (d *diskWriter) restIfDue() time.Duration {
	if d.restAt.IsZero() {
		if !d.hasRead.Load() {
			return time.Hour
		}
		d.restAt = time.Now().Add(d.s.cfg.FlushAge)
	}
	if left := time.Until(d.restAt); left > 0 {
		return left
	}
	d.restAt = time.Time{}
	d.hasRead.Store(false)
	s := d.s
	s.mu.Lock()
	s.tail.trim(0, s.tail.maxBytes/quietTailShare)
	s.mu.Unlock()
	d.conn.db.ReleaseBuffers()
	for range s.cfg.ReaderConns {
		select {
		case r := <-s.readers.Load().idle:
			r.conn.db.ReleaseBuffers()
			s.releaseReader(r)
		default:
		}
	}
	sqlite.ReleaseMemory()
	return time.Hour
}
