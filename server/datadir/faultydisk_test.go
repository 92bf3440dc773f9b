package datadir

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"limpet/internal/point"
)

type diskFault string

const (
	oneError       diskFault = "error"      // one operation fails
	killed         diskFault = "kill"       // no further operation happens, and unsynced renames stay unsynced
	cutLosesAll    diskFault = "cut-all"    // a power cut loses all unsynced renames
	cutLosesOldest diskFault = "cut-oldest" // a power cut loses the oldest unsynced rename, and keeps later ones
)

// faultyDisk injects a fault at one point below root. A rename is atomic, and is durable once both its directories
// were synced. Contents, new directories and removals are durable at once.
type faultyDisk struct {
	t        *testing.T
	root     string
	fault    diskFault
	at       int // the number of the point with the fault; 0: none
	points   int
	unsynced []*unsyncedRename // the oldest first
}

type unsyncedRename struct {
	file     fs.FileInfo
	from, to string // to is empty until findTarget has run
	replaced []byte // the earlier content of a small file; nil: none
	synced   map[string]bool
}

func newFaultyDisk(t *testing.T, root string, fault diskFault, at int) *faultyDisk {
	d := &faultyDisk{t: t, root: root, fault: fault, at: at}
	hook := point.Hook
	t.Cleanup(func() { point.Hook = hook })
	point.Hook = d.reach
	return d
}

func (d *faultyDisk) reach(path, operation string, _ bool) error {
	d.findTarget()
	d.points++
	isDead := d.at > 0 && d.points > d.at && d.fault != oneError
	if d.points == d.at || isDead {
		return syscall.EIO
	}
	switch operation {
	case "rename":
		if file, err := os.Lstat(path); err == nil {
			r := &unsyncedRename{file: file, from: path, synced: make(map[string]bool)}
			if target, ok := strings.CutSuffix(path, ".tmp"); ok {
				r.to = target
				r.replaced, _ = os.ReadFile(target)
			}
			d.unsynced = append(d.unsynced, r)
		}
	case "sync":
		d.unsynced = slices.DeleteFunc(d.unsynced, func(r *unsyncedRename) bool {
			r.synced[path] = true
			return r.synced[filepath.Dir(r.from)] && r.synced[filepath.Dir(r.to)]
		})
	}
	return nil
}

// findTarget completes the last rename, whose point has named only the source. Each directory in root counts as a
// mount point, which no rename may leave or move.
func (d *faultyDisk) findTarget() {
	if len(d.unsynced) == 0 || d.unsynced[len(d.unsynced)-1].to != "" {
		return
	}
	r := d.unsynced[len(d.unsynced)-1]
	mount, _, _ := strings.Cut(strings.TrimPrefix(r.from, d.root+"/"), "/")
	_ = filepath.Walk(filepath.Join(d.root, mount), func(path string, file fs.FileInfo, err error) error {
		if err == nil && os.SameFile(file, r.file) {
			r.to = path
		}
		return err
	})
	if r.to == "" {
		d.t.Errorf("%s was renamed to another disk", r.from)
	}
}

// restart ends the fault, and reports whether its point was reached.
func (d *faultyDisk) restart() (wasReached bool) {
	wasReached = d.points >= d.at
	d.at = 0
	switch d.fault {
	case cutLosesAll:
		d.loseRenames(len(d.unsynced))
	case cutLosesOldest:
		d.loseRenames(min(1, len(d.unsynced)))
	}
	return wasReached
}

// loseRenames undoes the n oldest unsynced renames, and makes the others durable.
func (d *faultyDisk) loseRenames(n int) {
	d.findTarget()
	for _, r := range slices.Backward(d.unsynced[:n]) {
		if isPresent(r.from) || os.Rename(r.to, r.from) != nil {
			continue // a later change depends on this rename, and has made it durable
		}
		if r.replaced != nil {
			noError(d.t, os.WriteFile(r.to, r.replaced, 0o600))
		}
	}
	d.unsynced = nil
}
