package witness

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"limpet/witness/link"
)

// A segment is a file with the batches of one run. Each batch is in a record:
//
//	4 bytes   length of the batch, big endian
//	4 bytes   CRC-32C of the length
//	4 bytes   CRC-32C of the batch
//	bytes     the batch
//
// The length has a checksum of its own, so that the search for a record after a damaged one is quick. Zeros follow
// the last record.
const (
	recordHeadBytes = 12
	segmentSuffix   = ".batches"
)

// segment describes such a file. The file may go on after Last, with entries that a newer leader has replaced.
type segment struct {
	link.Run
	Number uint64 `json:"number"`
	Bytes  int64  `json:"bytes"` // of its records
	Zeros  int64  `json:"zeros"` // bytes after them
}

func (s segment) fileName() string { return fmt.Sprintf("%016x%s", s.Number, segmentSuffix) }

func recordHead(batch []byte) []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, recordHeadBytes), uint32(len(batch)))
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(batch, castagnoli))
}

// firstRecord returns the batch in the record at the start of b. ok is false if that is incomplete or damaged.
func firstRecord(b []byte) (batch []byte, h link.Head, ok bool) {
	if len(b) < recordHeadBytes || binary.BigEndian.Uint32(b[4:]) != crc32.Checksum(b[:4], castagnoli) {
		return nil, h, false
	}
	size := binary.BigEndian.Uint32(b)
	if uint64(size) > uint64(len(b)-recordHeadBytes) {
		return nil, h, false
	}
	batch = b[recordHeadBytes:][:size]
	h, _, err := link.ReadHead(batch)
	return batch, h, err == nil && binary.BigEndian.Uint32(b[8:]) == crc32.Checksum(batch, castagnoli)
}

// scan adds to s the records that were appended after s was noted. content is the whole file. Only the last record
// may be incomplete, since each one is synced before the next is written.
func (s *segment) scan(content []byte) error {
	if int64(len(content)) < s.Bytes {
		return errDamaged
	}
	for {
		batch, h, ok := firstRecord(content[s.Bytes:])
		if !ok {
			break
		}
		if h.Prev != (link.Position{Index: s.Last, Term: s.Term}) || h.Last.Term != s.Term {
			return errDamaged
		}
		s.Last, s.Bytes = h.Last.Index, s.Bytes+int64(recordHeadBytes+len(batch))
	}
	s.Zeros = int64(len(content)) - s.Bytes
	for rest := content[s.Bytes:]; len(rest) > 0; rest = rest[1:] {
		if _, _, ok := firstRecord(rest); ok {
			return errDamaged
		}
	}
	return nil
}

// batchesFrom returns the batches of s from the one with entry index on, as fields of a response: at least one, and
// no further one after maxBytes. last is the last valid entry in them. The result overwrites content.
func (s segment) batchesFrom(content []byte, index uint64, maxBytes int) (fields []byte, last uint64, err error) {
	fields = content[:0] // a field is shorter than its record
	for last < s.Last && len(fields) < maxBytes {
		batch, h, ok := firstRecord(content)
		if !ok {
			return nil, 0, errDamaged
		}
		if last, content = h.Last.Index, content[recordHeadBytes+len(batch):]; last >= index {
			fields = link.AppendField(fields, batch)
		}
	}
	return fields, min(last, s.Last), nil
}
