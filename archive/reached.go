package archive

import (
	"context"
	"errors"

	"limpet/backup"
)

// Reached returns, by cluster ID, the highest revision in the names of a place. It counts objects that cannot be
// restored, too. If some lines cannot be listed, it returns the others and an error.
func Reached(ctx context.Context, place backup.Objects) (map[uint64]int64, error) {
	names, err := listLines(ctx, place)
	reached := make(map[uint64]int64)
	for _, name := range names {
		l := &Line{place: place, name: name, objects: tree{}}
		err = errors.Join(err, l.list(ctx))
		reached[name.cluster] = max(reached[name.cluster], l.newestRev())
	}
	return reached, err
}

// Place returns the place that has the line.
func (l *Line) Place() backup.Objects { return l.place }
