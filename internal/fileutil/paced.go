package fileutil

import (
	"os"
	"path/filepath"
	"time"

	"limpet/internal/disks"
	"limpet/internal/platform"
	"limpet/internal/point"
)

// A piece should keep the disk busy for pieceTime. A card gets minPiece, and an SSD needs maxPiece for its full speed.
const (
	pieceTime = 8 * time.Millisecond
	minPiece  = 128 << 10
	maxPiece  = 2 << 20
)

// send is a variable for tests.
var send = platform.Send

// PacedWriter sends a new, large file to its disk while the file is written, one piece at a time. Otherwise a sync or
// the kernel would queue the whole file at once, and on a card each write of a member would wait for seconds behind it.
//
// It makes nothing durable. After an error, the caller must discard the file: a later sync would not repeat the error.
// Do not use it for a file with durable content, since f2fs moves the blocks that it sends.
type PacedWriter struct {
	file      *os.File
	written   int64
	sent      int64 // a multiple of minPiece, so that no page is sent twice
	lastPiece int64 // where the piece that was sent last begins
	piece     int64
	sentAt    time.Time
	isRemote  bool // a network file system would need a round trip for each piece, and has no member
}

// Paced returns the writer for an empty file.
func Paced(file *os.File) *PacedWriter { return &PacedWriter{file: file, piece: minPiece} }

// Write implements io.Writer.
func (p *PacedWriter) Write(data []byte) (n int, err error) {
	for n < len(data) {
		size := min(len(data)-n, minPiece-int(p.written%minPiece))
		size, err = point.Write(p.file, data[n:n+size])
		n += size
		if err != nil {
			return n, err
		}

		if err := p.Wrote(int64(size)); err != nil {
			return n, err
		}
	}
	return n, nil
}

// Wrote paces bytes that a library has added to the file through its own descriptor.
func (p *PacedWriter) Wrote(bytes int64) error {
	p.written += bytes
	if p.sent == 0 && p.written >= p.piece && !p.isRemote {
		p.isRemote = disks.Of(filepath.Dir(p.file.Name())).IsRemote
	}

	for p.written >= p.sent+p.piece && !p.isRemote {
		// The range includes the last piece, so that the call waits for it. Earlier pages are left out: a library may
		// write them again and again.
		from := p.lastPiece
		p.lastPiece = p.sent
		p.sent += p.piece
		if err := send(p.file, from, p.sent-from); err != nil {
			return err
		}

		// This time includes that of the caller. If the caller is slow, the speed of the disk is unknown.
		if time.Since(p.sentAt) < pieceTime {
			p.piece = min(p.piece+minPiece, maxPiece)
		} else {
			p.piece = max(p.piece/2/minPiece, 1) * minPiece
		}
		p.sentAt = time.Now()
	}
	return nil
}
