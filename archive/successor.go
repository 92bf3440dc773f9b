package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"limpet/backup"
)

// A restored cluster ships beside the one that it replaces. So that a member can later choose among them without an
// operator, the restored cluster notes which others the place had when it began, and how far each had come. It is
// their successor as long as no other cluster has appeared, and none has gone on.
//
// Revisions and times cannot decide this. An unrelated cluster may have higher revisions, and clocks can be wrong.

// maxReplacedBytes bounds the note. That is room for about 25,000 clusters.
const maxReplacedBytes = 1 << 20

// ErrNoSuccessor means that a place has several clusters, and none of them has replaced all others.
var ErrNoSuccessor = errors.New("none of them has replaced all others")

// replacedPath returns the name of the note: a JSON object with the highest revision of each cluster, by its ID.
func replacedPath(cluster uint64) string { return lineName{cluster, 1}.folder() + "/replaces.json" }

// NoteSuccessor notes that a cluster replaces all others in a place, unless it has done so before.
func NoteSuccessor(ctx context.Context, place backup.Objects, cluster uint64) error {
	_, err := place.Read(ctx, replacedPath(cluster), 1)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	reached, err := Reached(ctx, place)
	if err != nil {
		return err
	}
	replaced := map[string]int64{}
	for other, rev := range reached {
		if other != cluster {
			replaced[lineName{other, 1}.String()] = rev
		}
	}
	data, err := json.Marshal(replaced)
	if err != nil {
		return err
	}
	if err := place.MakeFolder(ctx, lineName{cluster, 1}.folder()); err != nil {
		return err
	}
	return place.Write(ctx, replacedPath(cluster), data)
}

// candidate is the newest history of a cluster, for Successor.
type candidate struct {
	line     *Line
	replaced map[string]int64 // nil: it has no note
	// hasSettings shows that the cluster has shipped, also if its objects are gone.
	hasSettings bool
}

// Successor returns the line of the only cluster in a place, or of the one that has replaced all others. It returns nil
// only if no cluster has ever used the place. The line may be damaged or empty.
func Successor(ctx context.Context, place backup.Objects) (*Line, error) {
	names, err := listLines(ctx, place)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	newest := map[uint64]lineName{}
	for _, name := range names {
		newest[name.cluster] = name
	}
	var candidates []candidate
	for _, cluster := range slices.Sorted(maps.Keys(newest)) {
		c, err := readCandidate(ctx, place, newest[cluster])
		if err != nil {
			return nil, err
		}
		if err := checkOlderHistories(ctx, c.line); err != nil {
			return nil, err
		}
		if !c.isUnused() {
			candidates = append(candidates, c)
		}
	}
	if len(candidates) == 0 {
		return nil, fmt.Errorf("%w a complete base in any folder of %s", ErrNotInBackup, place)
	}
	var successors []*Line
	var ids []string
	for _, c := range candidates {
		ids = append(ids, c.line.Cluster())
		if c.replacesAll(candidates) {
			successors = append(successors, c.line)
		}
	}
	if len(successors) != 1 {
		return nil, fmt.Errorf("%s has the backups of the clusters %s, and %w", place, strings.Join(ids, ", "), ErrNoSuccessor)
	}
	return successors[0], nil
}

// checkOlderHistories returns ErrNoSuccessor if another history of the same cluster went on after this one began. Then
// this one may be that of a copy of the data directory.
func checkOlderHistories(ctx context.Context, l *Line) error {
	var began int64 // Unix ms
	if all := l.objects.sorted(); len(all) > 0 {
		began = all[0].latest
	}
	for history := 1; history < l.name.history; history++ {
		older := &Line{place: l.place, name: lineName{l.name.cluster, history}, objects: tree{}}
		if err := older.list(ctx); err != nil {
			return err
		}
		if slices.ContainsFunc(older.objects.sorted(), func(o *object) bool { return o.latest > began }) {
			return fmt.Errorf("%s has the histories %s and %s of one cluster, and %w",
				l.place, older.Cluster(), l.Cluster(), ErrNoSuccessor)
		}
	}
	return nil
}

func readCandidate(ctx context.Context, place backup.Objects, name lineName) (candidate, error) {
	c := candidate{line: &Line{place: place, name: name, objects: tree{}}}
	if err := c.line.list(ctx); err != nil {
		return c, err
	}
	settings, err := listSettings(ctx, place, name)
	if err != nil {
		return c, err
	}
	c.hasSettings = len(settings) > 0
	data, err := place.Read(ctx, replacedPath(name.cluster), maxReplacedBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err == nil && json.Unmarshal(data, &c.replaced) != nil {
		c.replaced = nil // a damaged note replaces no cluster
	}
	return c, err
}

// isUnused reports whether a restored cluster has ended before its first base was complete, and has shipped no
// change. Then the cluster before it has the same data.
func (c candidate) isUnused() bool {
	l := c.line
	if c.replaced == nil || len(l.objects.chains()) > 0 || len(l.problems()) > 0 {
		return false
	}
	revisions := map[int64]bool{}
	for _, o := range l.objects {
		if o.generation > 1 || o.kind == kindBase {
			return false
		}
		if o.kind.isSegment() {
			revisions[o.end.Rev] = true
		}
	}
	return len(revisions) == 1 || len(revisions) == 0 && !c.hasSettings
}

func (c candidate) replacesAll(all []candidate) bool {
	for _, other := range all {
		rev, replaced := c.replaced[lineName{other.line.name.cluster, 1}.String()]
		if other.line != c.line && (!replaced || other.line.newestRev() > rev) {
			return false
		}
	}
	return true
}
