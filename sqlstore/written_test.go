package sqlstore

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

// TestWrittenBytesAreThoseOfTheFiles compares what the store reports with the size of the WAL, and with the pages
// that a checkpoint changes.
func TestWrittenBytesAreThoseOfTheFiles(t *testing.T) {
	var wal, copied int64 // only the disk writer uses them
	s := newStore(t, Config{Observe: Observer{
		WALWritten:   func(bytes, syncs int64) { wal += bytes - syncs*pageSize },
		Checkpointed: func(bytes, _ int64) { copied += bytes },
	}})
	read := func(suffix string) []byte {
		data, err := os.ReadFile(s.cfg.Path + suffix)
		if err != nil {
			t.Error(err)
		}
		return data
	}
	for round := range 3 { // the WAL begins anew in each
		for range 10 {
			put(s, "key", strings.Repeat("v", 1000))
			flush(t, s)
		}
		onDiskWriter(t, s, func() {
			if want := int64(len(read("-wal")) - walHeaderSize); round > 0 && wal != want { // the first has the schema
				t.Errorf("round %d: got %d bytes of frames, want %d", round, wal, want)
			}
			before := read("")
			for _, mode := range []string{"FULL", "FULL", "TRUNCATE"} {
				if err := s.diskWriter.checkpointInMode(mode, 0); err != nil {
					t.Error(err)
				}
			}
			after, changed := read(""), int64(0)
			for i := 0; i < len(after); i += pageSize {
				if i >= len(before) || !bytes.Equal(before[i:i+pageSize], after[i:i+pageSize]) {
					changed += pageSize
				}
			}
			if copied != changed {
				t.Errorf("round %d: got %d bytes of checkpoints, want %d", round, copied, changed)
			}
			wal, copied = 0, 0
		})
	}
}
