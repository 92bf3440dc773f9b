package walindex

import (
	"bytes"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The layout of the file:
//
//	0    header
//	48   header again; a writer changes this copy first
//	96   words of 4 bytes: the progress of checkpoints, and the marks of readers
//	120  the byte that a writer locks; other locks follow
//	136  hash tables
const (
	headerBytes = 48
	wordsStart  = 2 * headerBytes
	writeLock   = 120
	tablesStart = 136
	// blockBytes is the unit in which the tables are compared, so that unchanged blocks do not wear the disk.
	blockBytes = 4096
)

// index is one -shm file, and the memory that all connections of this process use in its place.
type index struct {
	fd      int
	address uintptr // of the first region

	mu        sync.Mutex        // guards the fields below, but not the content of regions
	regions   [][]byte          // in the order of the file, and of equal size
	inFile    [tablesStart]byte // the beginning of the file, as this process last read or wrote it
	isWriting bool              // this process has the write lock
}

// addRegion fills the memory for the next part of the file.
func (x *index) addRegion(region []byte) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, err := unix.Pread(x.fd, region, int64(len(x.regions)*len(region))); err != nil {
		return err
	}
	if len(x.regions) == 0 {
		copy(x.inFile[:], region)
	}
	x.regions = append(x.regions, region)
	return nil
}

// afterLock copies into memory what other processes have changed. start is the first byte of the lock.
func (x *index) afterLock(start int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	wasWriting := x.isWriting
	x.isWriting = wasWriting || start == writeLock
	now := x.inFile
	if _, err := unix.Pread(x.fd, now[:], 0); err != nil || now == x.inFile {
		return
	}
	from := wordsStart
	if !wasWriting && !bytes.Equal(now[:wordsStart], x.inFile[:wordsStart]) && x.readTables() {
		from = 0
	}
	for at := tablesStart - 4; at >= from; at -= 4 { // backwards, so that the first header comes last
		if word := now[at : at+4]; at < wordsStart || !bytes.Equal(word, x.inFile[at:at+4]) {
			x.word(at).Store(binary.NativeEndian.Uint32(word))
			copy(x.inFile[at:], word)
		}
	}
}

// beforeUnlock copies into the file what this process has changed. start is the first byte of the lock.
func (x *index) beforeUnlock(start int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	var now [tablesStart]byte
	for at := 0; at < tablesStart; at += 4 {
		binary.NativeEndian.PutUint32(now[at:], x.word(at).Load())
	}
	write := func(at, size int) {
		if part := now[at : at+size]; !bytes.Equal(part, x.inFile[at:at+size]) {
			n, _ := unix.Pwrite(x.fd, part, int64(at))
			copy(x.inFile[at:], part[:max(n, 0)])
		}
	}
	if x.isWriting && !bytes.Equal(now[:wordsStart], x.inFile[:wordsStart]) && x.writeTables() {
		write(headerBytes, headerBytes)
		write(0, headerBytes)
	}
	for at := wordsStart; at < tablesStart; at += 4 { // one by one, since the others may belong to another process
		write(at, 4)
	}
	x.isWriting = x.isWriting && start != writeLock
}

// word returns four bytes of the first region, which SQLite may use at the same time.
func (x *index) word(at int) *atomic.Uint32 {
	return (*atomic.Uint32)(unsafe.Pointer(&x.regions[0][at]))
}

func (x *index) readTables() (ok bool) {
	return x.eachBlock(func(block []byte, offset int64) bool {
		_, err := unix.Pread(x.fd, block, offset)
		return err == nil
	})
}

func (x *index) writeTables() (ok bool) {
	old := make([]byte, blockBytes)
	return x.eachBlock(func(block []byte, offset int64) bool {
		n, err := unix.Pread(x.fd, old[:len(block)], offset)
		if err != nil || !bytes.Equal(old[:n], block) {
			n, _ = unix.Pwrite(x.fd, block, offset)
		}
		return n == len(block)
	})
}

// eachBlock calls fn for the blocks of the tables, with their offsets in the file, as long as fn returns true.
func (x *index) eachBlock(fn func(block []byte, offset int64) bool) bool {
	size := len(x.regions[0])
	for at := tablesStart; at < len(x.regions)*size; {
		block := x.regions[at/size][at%size:][:blockBytes-at%blockBytes]
		if !fn(block, int64(at)) {
			return false
		}
		at += len(block)
	}
	return true
}
