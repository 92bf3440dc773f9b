package change

import (
	"os"
	"testing"
	"time"

	"limpet/testtime"
)

func TestProgramsHaveOwnProcessGroup(t *testing.T) {
	if _, err := Output(t.Context(), "sh", "-c", "kill -0 -$$"); err != nil {
		t.Errorf("the signals of the terminal would reach the program: %v", err)
	}
}

// TestStartIsNotGivenUpWhileItWorks has members that would serve after two hours.
func TestStartIsNotGivenUpWhileItWorks(t *testing.T) {
	const needed, catchingUp = 2 * time.Hour, "for a leader, and to catch up with it"
	for name, c := range map[string]struct {
		waiting  string
		worksFor time.Duration
		mayWait  bool
		endsAt   time.Duration
		fails    bool
	}{
		"reads its data": {worksFor: needed, endsAt: needed},
		"catches up":     {waiting: catchingUp, worksFor: needed, endsAt: needed},
		"joins":          {waiting: catchingUp, worksFor: needed, mayWait: true, endsAt: needed},
		"hangs":          {worksFor: time.Hour, endsAt: time.Hour + startLimit, fails: true},
		"is left alone":  {waiting: catchingUp, worksFor: time.Hour, endsAt: time.Hour + longWait, fails: true},
		"may wait":       {waiting: catchingUp, mayWait: true, endsAt: shortWait},
	} {
		t.Run(name, func(t *testing.T) {
			testtime.Simulate(t, func(t *testing.T) {
				began := time.Now()
				poll := func() (bool, string, error) { return time.Since(began) >= needed, c.waiting, nil }
				movedBytes := func() int64 { // 1 MB a second while it works, and always 4 KB for gossip
					age := time.Since(began)
					return min(age, c.worksFor).Microseconds() + 4*age.Milliseconds()
				}
				_, err := new(Service).awaitStart(t.Context(), poll, movedBytes, c.mayWait)
				if took := time.Since(began); (err != nil) != c.fails || (took-c.endsAt).Abs() > time.Second {
					t.Errorf("got the error %v after %v, want %+v", err, took, c)
				}
			})
		})
	}
}

func TestMovedBytesCountWrites(t *testing.T) {
	if _, err := os.Stat("/proc/self/io"); err != nil {
		t.Skip(err)
	}
	before := movedBytesOf("self")
	if err := os.WriteFile(os.DevNull, make([]byte, minWorkBytes), 0); err != nil {
		t.Fatal(err)
	}
	if got := movedBytesOf("self") - before; got < minWorkBytes {
		t.Errorf("got %d more bytes, want at least %d", got, minWorkBytes)
	}
}
