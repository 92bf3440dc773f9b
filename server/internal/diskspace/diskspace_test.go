package diskspace

import (
	"log/slog"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestNearlyFull checks how much free space counts as nearly full, depending on the size of the disk.
func TestNearlyFull(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		total, free uint64
		want        bool
	}{
		{51 * mib, 9 * mib, false},
		{51 * mib, 7 * mib, true},
		{1 << 30, 22 * mib, false},
		{1 << 30, 20 * mib, true},
		{32 << 30, 65 * mib, false},
		{32 << 30, 63 * mib, true},
	} {
		statfs := func(dir string, st *unix.Statfs_t) error {
			if dir == "/gone" {
				return unix.ENOENT
			}
			*st = unix.Statfs_t{Bsize: 1024, Blocks: c.total / 1024, Bavail: c.free / 1024}
			return nil
		}
		p := New([]string{"/gone", "/d"}, statfs, slog.New(slog.DiscardHandler))
		if dir, _, _ := p.NearlyFull(0); (dir == "/d") != c.want {
			t.Errorf("%d of %d MiB free: got %q, want nearly full: %v", c.free/mib, c.total/mib, dir, c.want)
		}
	}
}

// TestReserveFollowsTheDisk checks that the reserve file is created while the disk has enough space, and
// emptied when the disk is nearly full.
func TestReserveFollowsTheDisk(t *testing.T) {
	const mib = 1 << 20
	dir := t.TempDir()
	free := uint64(0)
	for _, c := range []struct {
		free uint64
		want int64 // size of the reserve file; -1 if there is none
	}{
		{20 * mib, -1}, // with a reserve, less than the minimum would be free
		{1 << 30, reserveBytes},
		{9 * mib, reserveBytes},
		{7 * mib, 0},
		{7*mib + reserveBytes, 0}, // only the space of the reserve has become free
		{30 * mib, 0},
		{1 << 30, reserveBytes},
	} {
		free = c.free
		statfs := func(_ string, st *unix.Statfs_t) error {
			*st = unix.Statfs_t{Bsize: 1024, Blocks: 1 << 20, Bavail: free / 1024}
			return nil
		}
		p := New([]string{dir}, statfs, slog.New(slog.DiscardHandler)) // as after a restart
		p.AdjustReserves(true)
		got := int64(-1)
		if info, err := os.Stat(string(reserveIn(dir))); err == nil {
			got = info.Size()
		}
		if got != c.want {
			t.Errorf("%d MiB free: the reserve has %d bytes, want %d", c.free/mib, got, c.want)
		}
		if low, _, _ := p.NearlyFull(0); got == 0 && c.free < 30*mib && low == "" {
			t.Errorf("%d MiB free after emptying the reserve: NearlyFull is false, want true", c.free/mib)
		}
	}
}
