package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"limpet/internal/testbed/sim"
)

// writeState writes a database and a raft log whose content is text.
func writeState(database, raftLog, text string) error {
	return errors.Join(os.WriteFile(database, []byte(text), 0o600), os.MkdirAll(raftLog, 0o700),
		os.WriteFile(filepath.Join(raftLog, "segment"), []byte(text), 0o600))
}

func readState(database, raftLog string) string {
	a, _ := os.ReadFile(database)
	b, _ := os.ReadFile(filepath.Join(raftLog, "segment"))
	return string(a) + " " + string(b)
}

func salvage(path string) (err error) {
	d, err := OpenForSalvage(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if CheckNoSalvage(path) != nil {
		return d.FinishSalvage()
	}
	id := d.Identity()
	id.ClusterID = "2"
	database, raftLog, err := d.BeginSalvage(id)
	if err := errors.Join(err, writeState(database, raftLog, "new")); err != nil {
		return err
	}
	if err := d.CommitSalvage(id, map[string]string{LossesFile: "losses"}); err != nil {
		return err
	}
	return d.FinishSalvage()
}

func TestInterruptedSalvageCanBeRepeated(t *testing.T) {
	defer func(was func() error) { beforeMove = was }(beforeMove)
	for _, hasWALDir := range []bool{false, true} {
		for moves, wasInterrupted := 0, true; wasInterrupted; moves++ {
			t.Run(fmt.Sprint(hasWALDir, moves), func(t *testing.T) {
				wasInterrupted = false
				wasInterrupted = testSalvageInterruptedAfter(t, moves, hasWALDir)
			})
		}
	}
}

func testSalvageInterruptedAfter(t *testing.T, moves int, hasWALDir bool) (wasInterrupted bool) {
	path, walDir := sim.TempDir(t), ""
	if hasWALDir {
		walDir = sim.TempDir(t)
	}
	d, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	_, err = d.PlaceRaftLog(walDir)
	err = errors.Join(err, writeState(d.Database(), d.RaftLog(), "old"), os.WriteFile(d.Database()+"-wal", nil, 0o600))
	if err := errors.Join(err, d.Close()); err != nil {
		t.Fatal(err)
	}
	beforeMove = func() error {
		moves--
		if moves == -1 {
			return errors.New("power cut")
		}
		return nil
	}
	if wasInterrupted = salvage(path) != nil; wasInterrupted {
		if member, err := Open(path); err == nil {
			if got := readState(d.Database(), d.RaftLog()); got != "old old" {
				t.Errorf("a member starts with %q", got)
			}
			_ = member.Close()
		} else if !strings.Contains(err.Error(), "limpet check --salvage") {
			t.Errorf("the start does not name the command: %v", err)
		}
		if err := salvage(path); err != nil {
			t.Fatal(err)
		}
	}
	if d, err = Open(path); err != nil {
		t.Fatal(err)
	}
	aside := readState(filepath.Join(path, BeforeSalvage, DatabaseFile), d.oldRaftLog(d.Identity()))
	got := fmt.Sprint(readState(d.Database(), d.RaftLog()), ", ", aside, ", ", d.Identity().Cluster())
	if want := "new new, old old, 2"; got != want || isPresent(d.Database()+"-wal") || !isPresent(d.File(LossesFile)) {
		t.Errorf("got %q, want %q, with the losses and without the old WAL", got, want)
	}
	_ = d.Close()
	left, err := Erase(path)
	if logs, _ := os.ReadDir(walDir); err != nil || len(left)+len(logs) > 0 {
		t.Errorf("Erase has left %v and %v: %v", left, logs, err)
	}
	return wasInterrupted
}
