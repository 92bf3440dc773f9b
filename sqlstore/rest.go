package sqlstore

import (
	"time"

	"limpet/sqlstore/internal/sqlite"
)

// quietTailShare says that a store with few writes keeps one part in so many of its tail. That is still a minute of
// an idle Kubernetes.
const quietTailShare = 16

// restIfDue gives back the memory that only a busy store needs, once no flush has come for FlushAge. It returns after
// how long it must be called again.
func (d *diskWriter) restIfDue() time.Duration {
	if d.restAt.IsZero() {
		return time.Hour
	}
	if left := time.Until(d.restAt); left > 0 {
		return left
	}
	d.restAt = time.Time{}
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
