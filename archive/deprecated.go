package archive

import (
	"context"

	"limpet/backup"
)

// NoteSuccessor notes that a cluster replaces all others in a place, unless it has done so before.
//
// Deprecated: Set Lineage.From. The others may be unrelated clusters.
func NoteSuccessor(ctx context.Context, place backup.Objects, cluster uint64) error {
	line := lineName{cluster, 1}
	if noted, err := readNote[map[string]int64](ctx, place, replacedPath(line)); noted != nil || err != nil {
		return err
	}
	reached, err := Reached(ctx, place)
	if err != nil {
		return err
	}
	delete(reached, cluster)
	replaced := map[string]int64{}
	for other, rev := range reached {
		replaced[lineName{other, 1}.String()] = rev
	}
	return writeNote(ctx, place, line, replacedPath(line), replaced)
}
