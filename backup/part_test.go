package backup

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"limpet/internal/point"
)

// TestErrorOfWriteBackKeepsOldFile covers an error that the sync afterwards does not repeat.
func TestErrorOfWriteBackKeepsOldFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "snapshot")
	p, err := newPart(filepath.Dir(path))
	if err != nil {
		t.Fatal(err)
	}
	_, err = p.Write(make([]byte, 4*pieceBytes))
	if err := errors.Join(err, os.WriteFile(path, []byte("old"), 0o600)); err != nil {
		t.Fatal(err)
	}
	hook, pieces := point.Hook, 0
	defer func() { point.Hook = hook }()
	point.Hook = func(_, operation string, _ bool) error {
		if operation == "write" {
			if pieces++; pieces == 2 {
				return syscall.EIO
			}
		}
		return nil
	}
	if err := p.moveTo(path, true); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want the error of the second piece", err)
	}
	if data, err := os.ReadFile(path); string(data) != "old" {
		t.Errorf("the file has %d bytes (%v), want its old content", len(data), err)
	}
}
