package sqlstore

import "os"

// SQLite's WAL is a header and frames (https://www.sqlite.org/fileformat2.html#walformat).
const (
	walHeaderSize = 32
	walFrameHead  = 24 // the page follows
)

const diskBlockSize = 4096

// observeCommit reports what the transaction that has just ended wrote to the WAL.
func (d *diskWriter) observeCommit() {
	if frames := d.conn.db.PagesWritten(); frames > 0 && d.s.cfg.Observe.WALWritten != nil {
		// Frames are not aligned with the blocks of the disk, which costs one block on average.
		d.s.cfg.Observe.WALWritten(frames*(walFrameHead+d.conn.pageSize)+diskBlockSize, 1)
	}
}

// observeCheckpoint reports what the checkpoint that has just ended wrote to the database file.
func (d *diskWriter) observeCheckpoint() {
	if bytes := d.conn.db.DatabaseBytesWritten(); bytes > 0 && d.s.cfg.Observe.Checkpointed != nil {
		// SQLite syncs the WAL, the database file, and then the new header of the WAL.
		d.s.cfg.Observe.Checkpointed(bytes, 3)
	}
}

// observeRewrite reports that the whole file was written anew.
func (d *diskWriter) observeRewrite() {
	const syncs = 4 // of the file, and of its folder after each renaming; the other syncs rarely find a change
	info, err := os.Stat(d.s.cfg.Path)
	if err == nil && d.s.cfg.Observe.Rewritten != nil {
		d.s.cfg.Observe.Rewritten(info.Size(), syncs)
	}
}
