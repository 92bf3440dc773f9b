package history

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"limpet/api/keyhistory"
	"limpet/cli/internal/revert"
	"limpet/sqlstore"
)

const (
	// listedEpisodes is the length of the list without --all.
	listedEpisodes = 15
	// recentRevisions are read before the whole backup is. An idle Kubernetes makes them in about half a day.
	recentRevisions = 100_000
)

// episodeList has the last changes of a scope.
type episodeList struct {
	episodes   []*revert.Episode // the newest first
	since      keyhistory.Moment // the list has all changes after it
	hasOlder   bool              // --all may list more
	whyNoOlder error             // why the backup was not read
}

// lastEpisodes reads the member's history, the end of the backup, and then the whole backup, until the list is full.
// For one key, one change is enough.
func (r *reverter) lastEpisodes() (list episodeList, err error) {
	if !r.h.onlyBackup() {
		found, err := r.h.findRevision(r.c.Context, historyPoint{})
		if err != nil {
			return list, err
		}
		oldest := found.Oldest.Revision
		if _, err := r.h.resolve(r.c.Context, historyPoint{rev: sqlstore.Initial}); err == nil {
			oldest = sqlstore.Initial // nothing is compacted, so the first change can be undone, too
		}
		list, err = r.listSince(oldest)
		if err != nil || oldest == sqlstore.Initial {
			return list, err
		}
	}
	for _, revisions := range []int64{recentRevisions, math.MaxInt64} {
		if list.hasOlder || r.scope.IsOneKey() && len(list.episodes) > 0 && !r.c.Bool("all") {
			list.hasOlder = list.since.Revision > sqlstore.Initial
			break
		}
		longer, err := r.extend(list, revisions)
		if err != nil && list.since.Revision == 0 {
			return list, err
		}
		if err != nil {
			list.whyNoOlder = err
			break
		}
		list = longer
	}
	return list, nil
}

// extend returns a list that also has so many of the backup's last revisions.
func (r *reverter) extend(list episodeList, revisions int64) (episodeList, error) {
	b, err := r.h.openBackup(r.c.Context)
	if err != nil {
		return list, err
	}
	ranges := b.Summary().Ranges
	if len(ranges) > 0 {
		if err := b.ListFrom(r.c.Context, ranges[len(ranges)-1].To-revisions); err != nil {
			return list, err
		}
		ranges = b.Summary().Ranges
	}
	for _, has := range ranges {
		rev := max(ranges[len(ranges)-1].To-revisions, has.From, sqlstore.Initial)
		if rev <= has.To && (rev < list.since.Revision || list.since.Revision == 0) {
			return r.listSince(rev)
		}
	}
	return list, nil
}

func (r *reverter) listSince(rev int64) (list episodeList, err error) {
	list.episodes, list.since, err = r.episodesSince(rev)
	startAt := func(i int) {
		e := list.episodes[i]
		list.episodes, list.since = list.episodes[i:], keyhistory.Moment{Revision: e.Revision, Time: e.Time}
	}
	if len(list.episodes) == revert.MaxEpisodes {
		startAt(1)
	}
	list.episodes = slices.DeleteFunc(list.episodes, func(e *revert.Episode) bool { return !e.Touches(r.scope) })
	list.hasOlder = len(list.episodes) > listedEpisodes && !r.c.Bool("all")
	if list.hasOlder {
		startAt(len(list.episodes) - listedEpisodes)
	}
	slices.Reverse(list.episodes)
	return list, err
}

// episodesSince returns the episodes in the range of the scope after a revision, the oldest first.
func (r *reverter) episodesSince(rev int64) (_ []*revert.Episode, since keyhistory.Moment, _ error) {
	ctx, timeline := r.c.Context, revert.NewTimeline(r.scope)
	search := changeSearch{keys: rangeOf(r.scope), from: rev + 1, isSilent: true}
	objects := search.keys
	if objects.span().Contains(revert.Registry) {
		objects = prefixRange(revert.Registry)
	}
	before, err := r.h.stateAt(ctx, historyPoint{rev: rev}, objects)
	if err == nil && strings.HasPrefix(objects.key, revert.Registry) {
		err = before.eachKey(ctx, objects, true, func(kv *mvccpb.KeyValue) error {
			timeline.Seed(kv)
			return nil
		})
	}
	if err != nil {
		return nil, since, err
	}
	err = search.run(ctx, r.h, func(c *keyhistory.Change) error {
		kv := &mvccpb.KeyValue{Key: c.Key, Value: c.Value, ModRevision: c.Revision, Version: c.Version, Lease: c.Lease}
		timeline.Add(kv, c.Time)
		return nil
	})
	for _, missing := range search.missing {
		r.h.note("%s", r.h.backup.missingText(missing))
	}
	return timeline.Episodes, before.Moment, cmp.Or(err, search.backupErr)
}

// findEpisode returns the episode of --change.
func (r *reverter) findEpisode() (*revert.Episode, error) {
	rev := r.c.Int64("change")
	episodes, _, err := r.episodesSince(max(rev-1, sqlstore.Initial))
	if err != nil {
		return nil, err
	}
	if len(episodes) == 0 || episodes[0].Revision != rev {
		return nil, fmt.Errorf("no change has the number %d; limpet revert lists the changes", rev)
	}
	return episodes[0], nil
}

func rangeOf(scope revert.Scope) (r keyRange) {
	r.key, r.end = scope.Range()
	return r
}
