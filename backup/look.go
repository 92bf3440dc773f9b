package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"limpet/backup/place"
	"limpet/internal/wait"
)

// A place can lose objects, or be another one than a moment ago: a disk is mounted or exchanged, or a lifecycle rule
// empties a bucket. The member notices that by asking for an object that it knows. Each name has a hash of the chain
// before it, so no other history has that object. If the answer is not a clear yes, the member lists the place, and
// goes on from what is there. While the place keeps refusing the object, further lists would show the same.

const (
	// lookIntervals is after how many intervals the member asks for an object: two minutes by default.
	lookIntervals = 12
	maxLookPause  = 5 * time.Minute
)

func lookPause(interval time.Duration) time.Duration {
	return min(lookIntervals*interval, maxLookPause)
}

// look asks for one object if that is due, and sets mustList unless it can be read. It asks for three in turn. Rules
// for old objects remove the first one of the chain first, and move large ones to cold storage. An older copy of the
// place lacks only the head.
func (w *lineWriter) look(ctx context.Context) {
	now, pause := w.cfg.Now(), lookPause(w.cfg.Interval)
	if w.isUnreadable() || !w.hasPutLabel && !w.retries {
		pause = min(pause, maxRetryPause)
	}
	if w.mustList || w.head == nil || now.Sub(w.lookedAt).Abs() < pause {
		return
	}
	objects := []*object{w.head}
	if w.hasBase {
		objects = []*object{w.baseSegment, w.head, w.baseLargest}
	}
	err := w.probe(ctx, objects[w.looks%len(objects)])
	w.lookedAt = now
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		w.mustList = err != nil || w.mayHaveOtherWriter(ctx)
		w.looks++
		w.failedLooks = 0
		w.warn(warnLook, "")
		return
	}
	w.mustList = w.failedLooks == 0
	w.failedLooks++ // the next look asks for the same object
	if w.isUnreadable() {
		w.warn(warnLook, "the backup cannot be read, so a restore may fail: "+err.Error())
	}
}

// noteNeededObjects puts two names into the state, with which limpet doctor looks at the place itself.
func (w *lineWriter) noteNeededObjects() {
	head, base := w.line.path(w.head), ""
	if w.hasBase {
		base = w.line.path(w.baseLargest)
	}
	w.locked(func() {
		w.state.HeadObject, w.state.BaseObject = head, base
		w.knownBase = cmp.Or(base, w.knownBase)
	})
}

// ConfirmHead returns nil if the place lists all objects for a restore up to State.HeadObject, or beyond, with their
// right sizes. It reads none, and usually lists one generation.
func ConfirmHead(ctx context.Context, dest place.Objects, headObject string) error {
	line, rest, _ := strings.Cut(strings.TrimPrefix(headObject, "cluster-"), "/")
	head, own := parseObject(path.Base(rest)), 0
	if _, err := fmt.Sscanf(rest, "%d/", &own); err != nil || head == nil {
		return fmt.Errorf("this limpet does not know the object %q: upgrade it", headObject)
	}
	t := tree{}
	// Until its base is shipped, a generation needs the one before. Either may be pruned meanwhile, but only after the
	// next one has its base.
	for _, generation := range []int{own, own - 1, own, own + 1} {
		found, err := listObjects(ctx, dest, parseLine(line), generation)
		if err != nil {
			return err
		}
		t.add(found.objects)
		if slices.ContainsFunc(t.chains(), func(c *chain) bool { return c.head().end.Reaches(head.end) }) {
			return nil
		}
	}
	return fmt.Errorf("revision %d cannot be restored, since an object is missing or has a wrong size. After a "+
		"restart, the member uploads what is missing", head.end.Rev)
}

// isUnreadable reports whether the place keeps refusing to return an object that it may well list.
func (w *lineWriter) isUnreadable() bool { return w.failedLooks >= 2 }

// probe reads the first byte of an object.
func (w *lineWriter) probe(ctx context.Context, o *object) error {
	return w.probePath(ctx, w.line.path(o))
}

func (s *Shipper) probePath(ctx context.Context, path string) error {
	ctx, cancel := wait.WhileProgress(ctx, writeTimeout)
	defer cancel()
	data, err := s.cfg.Place.Read(ctx, path, 1)
	if err == nil && len(data) == 0 {
		return fs.ErrNotExist
	}
	return err
}

// folderLacks reports whether the place is a folder, and o is missing there. The member asks before and after each
// segment, so that no segment counts as shipped on a disk without the ones before. A bucket is not exchanged, and
// its requests cost money.
func (w *lineWriter) folderLacks(ctx context.Context, o *object) bool {
	return o != nil && !w.isBucket() && errors.Is(w.probe(ctx, o), fs.ErrNotExist)
}

// noteLosses compares a new list of the place, with the objects t, to what the member knew before.
func (w *lineWriter) noteLosses(found tip, t tree) {
	isAhead := cmp.Or(found.line.history-w.line.history, found.generation-w.generation) > 0 // another member has shipped
	if w.head == nil {
		return
	}
	if isAhead { // or this is a disk that was used for longer
		w.forgetFiles()
		return
	}
	lostBase := w.hasBase && !found.hasBase && found.head != nil
	if t[w.head.id] != nil && !lostBase {
		return
	}
	w.cfg.Logger.Warn("the backup destination has lost objects, or is now another disk; uploading what is missing",
		"place", w.cfg.Place.String())
	w.stopCheck()
	w.forgetFiles()
	w.locked(func() { w.state.Revision = 0 })
}

// checkSharedPlace returns an error if the place lacks a revision that another member has shipped to a place of the
// same name. Then the two have different disks there, and this member must not take over. A member that only has
// the settings of its cluster begins no line in a folder: the path may mean another disk on its board.
func (w *lineWriter) checkSharedPlace(found tip, shipped int64) error {
	if found.head == nil && w.cfg.FromCluster && !w.isBucket() {
		return fmt.Errorf("%s does not have this cluster's backup: mount the same disk on all nodes, or set --backup "+
			"on this member to start a new backup there", w.cfg.Place)
	}
	if shipped == 0 || found.head != nil && found.head.end.Rev >= shipped {
		return nil
	}
	return fmt.Errorf("%s does not have what another member has uploaded there: mount the same disk on all nodes",
		w.cfg.Place)
}

// warnOfOtherClusters warns if a new cluster begins its line in a place that has the backup of another one. Its
// member may have lost its data, unless the names differ.
func (w *lineWriter) warnOfOtherClusters(ctx context.Context) {
	ctx, cancel := wait.WhileProgress(ctx, writeTimeout)
	defer cancel()
	lines, err := listLines(ctx, w.cfg.Place)
	if err != nil {
		return // the next write reports a place that fails
	}
	i := slices.IndexFunc(lines, func(l lineName) bool {
		other, _ := readLabel(ctx, w.cfg.Place, l) // without a name, it may be this cluster's
		return l.cluster != w.line.cluster && !namesDiffer(w.cfg.Name, other.Name)
	})
	if i < 0 {
		w.warn(warnOtherCluster, "")
		return
	}
	w.warn(warnOtherCluster, fmt.Sprintf("this cluster is new, but %s has the backup of cluster %s. If you expected "+
		"that data, stop limpet, move its data directory away, move %s out of the backup destination, and restore "+
		"(limpet restore --help; in a container, --restore-if-empty). Otherwise, a restart ends this warning",
		w.cfg.Place, lines[i], w.line.folder()))
}
