package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
)

// RevisionFunc checks the snapshot in a file, and returns its revision.
type RevisionFunc func(file string) (int64, error)

// Newest returns the newest snapshot in a place. If there are several series, note says what was chosen and why. In a
// bucket the snapshot wins that was stored last. In a folder the highest revision wins, by revisionOf.
// If that returns a *NoKeyError, the snapshot counts with the revision in it. A damaged snapshot may have the highest
// revision, so it is an error.
func Newest(ctx context.Context, p Place, revisionOf RevisionFunc) (s Snapshot, note string, err error) {
	all, err := p.List(ctx)
	if err != nil {
		return Snapshot{}, "", err
	}
	var newest []Snapshot // the newest snapshot of each series
	for _, s := range slices.Backward(all) {
		if !slices.ContainsFunc(newest, func(l Snapshot) bool { return l.Series == s.Series }) {
			newest = append(newest, s)
		}
	}
	switch {
	case len(newest) == 0:
		return Snapshot{}, "", fmt.Errorf("%w in %s", ErrNoSnapshot, p)
	case len(newest) == 1:
		return newest[0], "", nil
	}
	if d, ok := p.(Dir); ok {
		return newestByRevision(ctx, d, newest, revisionOf)
	}
	s = slices.MaxFunc(newest, func(a, b Snapshot) int { return cmp.Or(a.Modified.Compare(b.Modified), a.Created.Compare(b.Created)) })
	return s, fmt.Sprintf("chose %s: it was stored last among the snapshots from %s",
		s.Name, describeChoice(newest)), nil
}

// describeChoice describes how many members and clusters there were to choose from. newest has one snapshot
// of each series.
func describeChoice(newest []Snapshot) string {
	text := fmt.Sprintf("%d members or names", len(newest))
	clusters := map[string]bool{}
	for _, s := range newest {
		clusters[s.Cluster] = true
	}
	delete(clusters, "") // names without a cluster ID
	if len(clusters) > 1 {
		text += fmt.Sprintf(" in %d clusters", len(clusters))
	}
	return text
}

// newestByRevision returns the snapshot with the highest revision. newest has one snapshot of each series,
// the latest by its clock first.
func newestByRevision(
	ctx context.Context, d Dir, newest []Snapshot, revisionOf RevisionFunc,
) (best Snapshot, note string, err error) {
	highest := int64(-1)
	for _, s := range newest {
		revision, err := revisionOf(d.File(s.Name))
		if noKey, ok := errors.AsType[*NoKeyError](err); ok {
			revision, err = noKey.Contents.Revision, nil
		}
		if errors.Is(err, ErrDamaged) && ctx.Err() == nil {
			return Snapshot{}, "", fmt.Errorf("%w. It may be the newest snapshot. To use another one, "+
				"give its name from limpet snapshot list", err)
		}
		if err != nil {
			return Snapshot{}, "", err
		}
		if revision > highest {
			best, highest = s, revision
		}
	}
	note = fmt.Sprintf("chose %s: revision %d is the highest of %s", best.Name, highest, describeChoice(newest))
	if best.Name != newest[0].Name {
		note += fmt.Sprintf(", although %s is newer by its member's clock", newest[0].Name)
	}
	return best, note, nil
}
