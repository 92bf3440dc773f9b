package sqlstore

import (
	"bufio"
	"encoding/binary"
	"io"
	"os"
	"slices"
)

// SQLite's WAL is a header and frames (https://www.sqlite.org/fileformat2.html#walformat). A frame
// begins with the number of its page. The salt changes when the WAL begins anew.
const (
	walHeaderSize = 32
	walSaltOffset = 16
	walFrameHead  = 24 // the page follows
)

const diskBlockSize = 4096

// walPosition is the end of a frame in SQLite's WAL.
type walPosition struct {
	salt   uint64
	frames int64
}

// observeCommit reports what the transaction that has just ended wrote to the WAL.
func (d *diskWriter) observeCommit() {
	if frames := d.conn.db.PagesWritten(); frames > 0 && d.s.cfg.Observe.WALWritten != nil {
		// Frames are not aligned with the blocks of the disk, which costs one block on average.
		d.s.cfg.Observe.WALWritten(frames*(walFrameHead+d.conn.pageSize)+diskBlockSize, 1)
	}
}

// observeCheckpoint reports what a checkpoint wrote, after which so many frames of the WAL are in the
// database file.
func (d *diskWriter) observeCheckpoint(frames int64) {
	if frames <= 0 || d.s.cfg.Observe.Checkpointed == nil {
		return
	}
	pages, err := d.checkpointed.advance(d.s.cfg.Path+"-wal", frames, walFrameHead+d.conn.pageSize)
	if err == nil && pages > 0 {
		// SQLite syncs the WAL, the database file, and then the new header of the WAL.
		d.s.cfg.Observe.Checkpointed(int64(pages)*d.conn.pageSize, 3)
	}
}

// observeRewrite reports that the whole file was written anew.
func (d *diskWriter) observeRewrite() {
	const syncs = 3 // of the file, and of its folder before and after the renaming
	info, err := os.Stat(d.s.cfg.Path)
	if err == nil && d.s.cfg.Observe.Rewritten != nil {
		d.s.cfg.Observe.Rewritten(info.Size(), syncs)
	}
}

// advance moves p to the end of so many frames, and returns the number of different pages on the way.
// A checkpoint writes each of them once, and SQLite does not tell their number. It has just read the
// frames, so they are in the page cache. It has no locks on the WAL that closing the file would release.
func (p *walPosition) advance(path string, frames, frameSize int64) (int, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()
	frame := make([]byte, frameSize)
	if _, err := f.ReadAt(frame[:8], walSaltOffset); err != nil {
		return 0, err
	}
	if salt := binary.BigEndian.Uint64(frame); salt != p.salt {
		*p = walPosition{salt: salt}
	}
	if _, err := f.Seek(walHeaderSize+p.frames*frameSize, io.SeekStart); err != nil {
		return 0, err
	}
	var pages []uint32
	for r := bufio.NewReaderSize(f, 64<<10); p.frames < frames; p.frames++ {
		if _, err := io.ReadFull(r, frame); err != nil {
			return 0, err
		}
		pages = append(pages, binary.BigEndian.Uint32(frame))
	}
	slices.Sort(pages)
	return len(slices.Compact(pages)), nil
}
