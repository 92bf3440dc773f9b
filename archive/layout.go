package archive

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"limpet/backup"
)

// A place has these folders. Snapshots may be beside them; no release takes a folder for a snapshot.
//
//	cluster-ID/000001/   the objects of a generation
//	cluster-ID/files/    the files of --backup-include
//	cluster-ID/settings/ the settings of each member
//	cluster-ID.2/        another history with the same ID: its data directory was replaced by an older copy

// lineName names the line of a cluster.
type lineName struct {
	cluster uint64
	history int // from 1
}

// String returns the name as users see it.
func (n lineName) String() string {
	if n.history > 1 {
		return fmt.Sprintf("%x.%d", n.cluster, n.history)
	}
	return fmt.Sprintf("%x", n.cluster)
}

func (n lineName) folder() string { return "cluster-" + n.String() }

func (n lineName) generationFolder(generation int) string {
	return fmt.Sprintf("%s/%06d", n.folder(), generation)
}

func (n lineName) path(o *object) string { return n.generationFolder(o.generation) + "/" + o.name() }

// listLines returns the lines in a place, sorted.
func listLines(ctx context.Context, place backup.Objects) (all []lineName, _ error) {
	entries, err := place.Entries(ctx, "")
	for _, e := range entries {
		n := lineName{history: 1}
		_, _ = fmt.Sscanf(e.Name, "cluster-%x.%d", &n.cluster, &n.history) // the history may be missing
		if n.folder() == e.Name {
			all = append(all, n)
		}
	}
	slices.SortFunc(all, func(a, b lineName) int { return cmp.Or(cmp.Compare(a.cluster, b.cluster), a.history-b.history) })
	return all, err
}

// listGenerations returns the generations of a line, the oldest first.
func listGenerations(ctx context.Context, place backup.Objects, line lineName) (all []int, _ error) {
	entries, err := place.Entries(ctx, line.folder())
	for _, e := range entries {
		if n, _ := strconv.Atoi(e.Name); n > 0 && line.generationFolder(n) == line.folder()+"/"+e.Name {
			all = append(all, n)
		}
	}
	slices.Sort(all)
	return all, err
}

var newerFormat = regexp.MustCompile(`^\d{10}_.*\.v([2-9]|\d\d+)$`)

// listObjects returns the objects of a generation. Those of a wrong size are in damaged instead.
func listObjects(ctx context.Context, place backup.Objects, line lineName, generation int) (all, damaged []*object, _ error) {
	entries, err := place.Entries(ctx, line.generationFolder(generation))
	for _, e := range entries {
		o := parseObject(e.Name)
		if o == nil {
			if newerFormat.MatchString(e.Name) {
				return nil, nil, fmt.Errorf("a newer limpet has written the backup in %s: upgrade this one", place)
			}
			continue
		}
		if o.generation = generation; o.bytes == e.Bytes {
			all = append(all, o)
		} else {
			damaged = append(damaged, o)
		}
	}
	return all, damaged, err
}
