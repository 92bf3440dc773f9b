package raftlog

import (
	"os"
	"testing"

	"limpet/internal/sim"
)

// TestRewriteTheTerm checks that the file with the term has the same content after rewriteBolt, and
// can still be changed.
func TestRewriteTheTerm(t *testing.T) {
	dir := sim.TempDir(t)
	for term := uint64(1); term <= 3; term++ {
		logs, err := Open(dir, SegmentBytes)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := logs.GetUint64([]byte(KeyTerm)); got != term-1 || err != nil {
			t.Errorf("the term is %d, %v; want %d", got, err, term-1)
		}
		logs.meta.maybeUnsynced = true // as a failed write leaves it
		if err := logs.SetUint64([]byte(KeyTerm), term); err != nil || logs.meta.maybeUnsynced {
			t.Errorf("write term %d: %v, in doubt: %v", term, err, logs.meta.maybeUnsynced)
		}
		if err := logs.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestPageSize checks that pageSize returns the kernel's page size for a new file.
func TestPageSize(t *testing.T) {
	dir := sim.TempDir(t)
	var f stableFile
	if _, err := f.Load(dir); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	data, err := os.ReadFile(f.path)
	if err != nil {
		t.Fatal(err)
	}
	if got := pageSize(data); got != os.Getpagesize() {
		t.Errorf("got %d, want %d", got, os.Getpagesize())
	}
}
