package sqlite

import (
	"encoding/binary"
	"fmt"
	"os"
	"testing"

	"modernc.org/libc"
	sqlite3 "modernc.org/sqlite/lib"
)

func TestALargeBlockGoesBackToTheKernel(t *testing.T) {
	const size, isPresent = 1 << 20, 1 << 63 // see pagemap in proc(5)
	pagemap, err := os.Open("/proc/self/pagemap")
	if err != nil {
		t.Skip(err)
	}
	defer pagemap.Close()
	tls := libc.NewTLS()
	defer tls.Close()
	block := sqlite3.Xsqlite3_malloc(tls, size)
	isResident := func() bool {
		var entry [8]byte
		_, err := pagemap.ReadAt(entry[:], int64(block+size/2)/int64(os.Getpagesize())*int64(len(entry)))
		must(t, err)
		return binary.NativeEndian.Uint64(entry[:])&isPresent != 0
	}
	bytesAt(block, size)[size/2] = 1
	before := isResident()
	sqlite3.Xsqlite3_free(tls, block)
	if got := fmt.Sprint(before, isResident()); got != "true false" {
		t.Errorf("resident before and after: got %s, want true false", got)
	}
}
