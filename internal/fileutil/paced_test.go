package fileutil

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"limpet/internal/platform"
)

func createFile(t testing.TB) *os.File {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestPacedWriterKeepsUp(t *testing.T) {
	f := createFile(t)
	p := Paced(f)
	random := rand.NewChaCha8([32]byte{})

	var want []byte
	for _, size := range []int{0, 1, minPiece - 1, minPiece, minPiece + 1, 5, 2 * maxPiece} {
		data := make([]byte, size)
		_, _ = random.Read(data) // it never fails
		want = append(want, data...)

		if n, err := p.Write(data); n != size || err != nil {
			t.Fatalf("wrote %d of %d bytes: %v", n, size, err)
		}
		if unsent := int64(len(want)) - p.sent; unsent < 0 || unsent >= maxPiece {
			t.Errorf("%d of %d bytes are not sent", unsent, len(want))
		}
	}

	if got, err := os.ReadFile(f.Name()); !bytes.Equal(got, want) {
		t.Errorf("the file differs: it has %d bytes (%v), want %d", len(got), err, len(want))
	}
}

// A library may have changed earlier pages, and would change them again after they were sent.
func TestPacedWriterSendsNoPageMoreThanTwice(t *testing.T) {
	sends := make([]int, 100) // for each minPiece of the file
	send = func(_ *os.File, offset, size int64) error {
		for at := offset; at < offset+size; at += minPiece {
			sends[at/minPiece]++
		}
		return nil
	}
	t.Cleanup(func() { send = platform.Send })

	p := Paced(createFile(t))
	if err := p.Wrote(int64(len(sends)) * minPiece); err != nil {
		t.Fatal(err)
	}
	for i, n := range sends[:p.sent/minPiece] {
		if n < 1 || n > 2 {
			t.Fatalf("the bytes at %d were sent %d times, want once or twice", i*minPiece, n)
		}
	}
}

// The sync afterwards would not repeat such an error.
func TestPacedWriterReturnsTheErrorOfSending(t *testing.T) {
	f := createFile(t)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if err := Paced(f).Wrote(minPiece); err == nil && runtime.GOOS == "linux" {
		t.Error("got no error for a piece that could not be sent")
	}
}

// BenchmarkLargeFile shows what pacing costs a fast disk.
func BenchmarkLargeFile(b *testing.B) {
	data := make([]byte, 256<<20)
	for name, writerOf := range map[string]func(*os.File) io.Writer{
		"plain": func(f *os.File) io.Writer { return f },
		"paced": func(f *os.File) io.Writer { return Paced(f) },
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(data)))
			for b.Loop() {
				f := createFile(b)
				err := Copy(b.Context(), writerOf(f), bytes.NewReader(data), 0, nil)
				if err := errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name())); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
