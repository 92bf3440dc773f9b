package sqlstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"limpet/sqlstore/internal/walindex"
)

// maxGapBytes bounds the rows that MendFile takes from the sources without knowing their IDs.
const maxGapBytes = 16 << 20

// MendFile repairs a database that Open refuses with a Damage. It copies what is good into a new file, and takes
// the rest from the sources. Without an index, only the sums in table meta tell whether the result is complete. If
// they do not match, it returns a Damage, and the file stays. Values that no source has stay lost, as with Mend.
func MendFile(ctx context.Context, path string, sources Sources) (err error) {
	b := &Builder{path: path}
	defer func() { err = errors.Join(err, b.Discard()) }()
	var (
		at   position
		lost []*storedRow
	)
	err = withConn(walindex.URI(path, "mode=ro"), func(c *conn) (err error) {
		if !c.hasChecksums {
			return damagef("it has no checksums yet")
		}
		if at, err = readPosition(c); err != nil {
			return err
		}
		if info, err := os.Stat(path); err == nil {
			if err := checkRoomFor(path, info.Size()); err != nil {
				return err
			}
		}
		if err := b.open(true); err != nil {
			return err
		}
		if err := b.copyRecords(ctx, c, at, sources); err != nil {
			return err
		}
		lost, err = b.copyRows(ctx, c, at, sources)
		return err
	})
	if err == nil {
		err = b.replaceClosedFile(ctx, at, lost)
	}
	if err != nil {
		return fmt.Errorf("repair %s: %w", path, err)
	}
	return nil
}

// replaceClosedFile finishes the repaired copy, and gives it the name of the database.
func (b *Builder) replaceClosedFile(ctx context.Context, at position, lost []*storedRow) error {
	a, err := b.stageRepaired(ctx, at, lost)
	if err == nil {
		err = a.keepDamaged(len(lost) > 0, len(lost) > 0)
	}
	if err == nil {
		err = a.moveSidecarsAside()
	}
	if err == nil {
		_, err = a.install()
	}
	return errors.Join(err, cleanUpAdoption(b.path))
}

// stageRepaired writes the lost rows, finishes the file and checks it. The result can install it.
func (b *Builder) stageRepaired(ctx context.Context, at position, lost []*storedRow) (adoption, error) {
	a := adoption{path: b.path, image: b.tempPath()}
	for _, head := range lost {
		if err := b.insertLost(head); err != nil {
			return a, err
		}
	}
	if err := b.commitAt(at); err != nil {
		return a, err
	}
	err := readFile(b.tempPath(), func(c *conn, at position) error {
		bad, err := checkAllButValues(ctx, c, at)
		if err == nil && len(bad) != len(lost) {
			return damagef("the disk has changed the new copy, too")
		}
		return err
	})
	if err != nil {
		return a, err
	}
	return a, a.stage()
}

// copyRows copies the rows of a damaged file, and fills its gaps. It returns the heads of the rows without a value.
func (b *Builder) copyRows(ctx context.Context, c *conn, at position, sources Sources) ([]*storedRow, error) {
	var (
		ids     idRuns // of the rows with good heads
		missing []*storedRow
	)
	rest := at.rowsSum
	gaps, err := walkRows(ctx, c, idRange{0, MakeID(at.rev+1, 0)}, func(r *storedRow, valueErr error) error {
		if r.ID <= ids.last {
			return nil // if it is needed, the sum will not match
		}
		ids.add(r.ID)
		rest -= sumOfID(r.ID)
		if valueErr != nil {
			missing = append(missing, r.head())
			return nil
		}
		return b.insertStored(r)
	})
	if err != nil {
		return nil, err
	}
	bytes := int64(0)
	rows, isComplete := findBySum(ctx, sources, rest, func(source Source, found map[int64]*storedRow) {
		for _, gap := range gaps {
			if source.Rows == nil {
				return
			}
			_ = source.Rows(ctx, gap.from, gap.to, func(r *Row, unixMilli int64) error {
				isKnown := ids.between(r.ID, r.ID+1) > 0
				if !isKnown && r.Check() == nil && found[sumOfID(r.ID)] == nil {
					found[sumOfID(r.ID)] = &storedRow{Row: *r, time: unixMilli}
					bytes += r.size()
				}
				if bytes > maxGapBytes {
					return errStop
				}
				return nil
			})
		}
	})
	if !isComplete {
		return nil, damagef("rows are missing, and no good copy of them was found")
	}
	for _, row := range rows {
		err = cmp.Or(err, b.insertStored(row))
	}
	if err != nil {
		return nil, err
	}
	return findRows(ctx, sources, missing, b.insertStored)
}

// copyRecords copies the records of a damaged file at a position, and takes those that it lacks from the sources.
func (b *Builder) copyRecords(ctx context.Context, c *conn, at position, sources Sources) error {
	if !c.hasChecksums {
		return scanAllRecords(c, at, b.SetRecord)
	}
	err := walkRecords(c, func(r Record, _ int64) error { return b.SetRecord(r.Kind, r.Name, r.Data) })
	if err != nil {
		return err
	}
	rest := at.recordsSum - b.at.recordsSum
	records, isComplete := findBySum(ctx, sources, rest, func(source Source, found map[int64]Record) {
		if source.Records == nil {
			return
		}
		_ = source.Records(ctx, func(r Record) error {
			_, isKnown, err := b.storedRecordSum(r.Kind, r.Name)
			if err == nil && !isKnown {
				found[recordChecksum(r.Kind, r.Name, r.Data)] = r
			}
			return err
		})
	})
	for _, r := range records {
		err = cmp.Or(err, b.SetRecord(r.Kind, r.Name, r.Data))
	}
	if err == nil && (!isComplete || b.at.recordsSum != at.recordsSum) {
		return damagef("records are damaged, and no good copy of them was found")
	}
	return err
}

// findBySum returns the rows or records that a file lacks. rest is what they add to the file's sum. ask adds the
// candidates of a source to found, by what each adds to the sum. A source is at another position than the file, so it
// may have more. Therefore the result is either one candidate, or all.
func findBySum[T any](
	ctx context.Context, sources Sources, rest int64, ask func(source Source, found map[int64]T),
) (_ []T, isComplete bool) {
	if rest == 0 {
		return nil, true
	}
	found := make(map[int64]T)
	for source := range sources(ctx) {
		ask(source, found)
		if one, ok := found[rest]; ok {
			return []T{one}, true
		}
		sum := int64(0)
		for part := range found {
			sum += part
		}
		if sum == rest {
			return slices.Collect(maps.Values(found)), true
		}
	}
	return nil, false
}
