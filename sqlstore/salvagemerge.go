package sqlstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Position returns up to where the database had the history, and the member that it belonged to. If ok is false, table
// meta is lost: then only Rev is set, to the revision of the newest row.
func (r *Remains) Position() (e Extent, owner uint64, ok bool) {
	e = Extent{Rev: r.at.rev, Floor: r.at.floor, Compacted: r.at.compacted, Applied: r.at.applied}
	return e, r.at.owner, r.hasPosition
}

// HasChecksums reports whether the database has schema 2. Without checksums, only damage of the structure is found.
func (r *Remains) HasChecksums() bool { return r.hasChecksums }

// NewestChange returns the key and the time of the newest row; "" if there is none.
func (r *Remains) NewestChange() (key string, unixMilli int64) {
	if len(r.rows.found) == 0 {
		return "", 0
	}
	newest := r.rows.found[len(r.rows.found)-1]
	return newest.key, newest.time
}

// Records returns the good records.
func (r *Remains) Records() (records []Record) {
	for _, found := range r.records.found {
		records = append(records, found.Record)
	}
	return records
}

// Leases returns the leases that keys have, sorted.
func (r *Remains) Leases() []int64 {
	ids := make(map[int64]bool)
	for _, row := range r.rows.live() {
		ids[row.lease] = true
	}
	delete(ids, 0)
	return slices.Sorted(maps.Keys(ids))
}

// IsWhole reports whether the position, all records and the newest version of each key are known.
func (r *Remains) IsWhole() bool {
	return r.hasPosition && len(r.rows.gaps) == 0 && r.records.isWhole() && len(r.LostValues()) == 0
}

// live returns the newest row of each key that exists, by ID.
func (x *rowRemains) live() (rows []*foundRow) {
	seen := make(map[string]bool)
	for i := range slices.Backward(x.found) {
		row := &x.found[i]
		if !seen[row.key] && !row.isTombstone {
			rows = append(rows, row)
		}
		seen[row.key] = true
	}
	slices.Reverse(rows)
	return rows
}

// search returns the position that a row has or would have.
func (x *rowRemains) search(id ID) (i int, isThere bool) {
	return slices.BinarySearchFunc(x.found, id, func(r foundRow, id ID) int { return cmp.Compare(r.id, id) })
}

// gapAt returns the gap in which an ID lies, or nil.
func (x *rowRemains) gapAt(id ID) *idGap {
	i, _ := slices.BinarySearchFunc(x.gaps, id, func(g idGap, id ID) int { return cmp.Compare(g.before, id+1) })
	if i < len(x.gaps) && x.gaps[i].after < id {
		return &x.gaps[i]
	}
	return nil
}

func (x *recordRemains) isWhole() bool {
	for i := range len(x.found) + 1 {
		if x.hasGapBefore(i) {
			return false
		}
	}
	return !x.isWrong
}

// Contradicts reports whether the two have different rows of the same ID. Then they are not of the same history.
func (r *Remains) Contradicts(other *Remains) bool {
	for _, row := range r.rows.found {
		i, isThere := other.rows.search(row.id)
		if isThere && !row.isLost && other.rows.found[i].checksum != row.checksum {
			return true
		}
	}
	return false
}

// FillFrom adds what r lacks from a whole, older database of the same history. Closing r closes that, too. Its
// file may be removed before.
func (r *Remains) FillFrom(older *Remains) {
	r.files = append(r.files, older.files...)
	if r.hasPosition && older.at.rev >= r.at.floor && older.at.rev <= r.at.rev {
		r.rows.replaceUpTo(&older.rows, older.at.rev)
	} else {
		r.rows.fillGaps(&older.rows)
	}
	if r.hasPosition && r.hasChecksums && !r.rows.isVerified {
		r.rows.verify(r.at.rowsSum)
	}
	r.records.fillGaps(&older.records)
	if !r.records.isWrong {
		return
	}
	for _, records := range []recordRemains{r.records, older.records} {
		if records.sum() == r.at.recordsSum {
			r.records = recordRemains{found: records.found, isVerified: true}
		}
	}
}

// replaceUpTo takes all rows up to rev from older. That is exact if no row after rev was compacted, since each
// deletion since then still has its tombstone.
func (x *rowRemains) replaceUpTo(older *rowRemains, rev int64) {
	end := MakeID(rev+1, 0)
	newer, _ := x.search(end)
	x.found = slices.Concat(older.found, x.found[newer:])
	x.gaps = slices.DeleteFunc(x.gaps, func(g idGap) bool { return g.before <= end })
	if len(x.gaps) > 0 {
		x.gaps[0].after = max(x.gaps[0].after, end-1)
	}
}

// fillGaps takes from older the values that are lost, and the rows that lie in gaps. These may have been replaced or
// deleted since, by rows that are lost or compacted.
func (x *rowRemains) fillGaps(older *rowRemains) {
	newest := make(map[string]ID)
	for _, row := range x.found {
		newest[row.key] = row.id
	}
	var added []foundRow
	for _, row := range older.found {
		i, isThere := x.search(row.id)
		gap := x.gapAt(row.id)
		switch {
		case isThere && x.found[i].isLost && x.found[i].key == row.key:
			x.found[i] = row
		case !isThere && gap != nil && !gap.isGuess && newest[row.key] < row.id:
			row.isGuess = true
			added = append(added, row)
		}
	}
	x.found = append(x.found, added...)
	slices.SortFunc(x.found, func(a, b foundRow) int { return cmp.Compare(a.id, b.id) })
}

// verify removes all doubts if the rows match rows_sum.
func (x *rowRemains) verify(sum int64) {
	if x.sum() != sum {
		return
	}
	x.gaps, x.isVerified = nil, true
	for i := range x.found {
		x.found[i].isGuess = false
	}
}

// fillGaps takes from older the records that lie in gaps.
func (x *recordRemains) fillGaps(older *recordRemains) {
	var added []foundRecord
	for _, record := range older.found {
		i, isThere := slices.BinarySearchFunc(x.found, record, compareRecords)
		if !isThere && x.hasGapBefore(i) {
			added = append(added, foundRecord{record.Record, -1})
			x.guesses = append(x.guesses, record.Record)
		}
	}
	x.found = append(x.found, added...)
	x.sort()
}

// LostValues returns the keys whose newest value is damaged, with the ID of that row.
func (r *Remains) LostValues() map[string]ID {
	lost := make(map[string]ID)
	for _, row := range r.rows.live() {
		if row.isLost {
			lost[row.key] = row.id
		}
	}
	return lost
}

// OfferValue makes value that of a row whose value is lost, if it matches the checksum. It keeps value.
func (r *Remains) OfferValue(id ID, value []byte) {
	i, isThere := r.rows.search(id)
	if !isThere || !r.hasChecksums {
		return
	}
	if row := &r.rows.found[i]; row.isLost && crcOf(value) == valueCRCOf(row.checksum) {
		row.isLost, row.value, row.hasOwnValue = false, value, true
	}
}

// Losses is what Remains lack, besides the position and values.
type Losses struct {
	// Revisions has the first and the last revision of each range in which rows may be missing. The last one
	// is MaxRevision if it is unknown.
	Revisions [][2]int64
	// Heads has rows in these ranges whose keys could be read, but may be misspelled.
	Heads []*Damage
	// DoubtfulKeys may have been changed or deleted in these ranges.
	DoubtfulKeys []string

	// LacksRecords means that records may be missing or old.
	LacksRecords bool
	// RecordGaps has the neighbours of each place where records may be missing. A zero Record is an end of the table.
	RecordGaps [][2]Record
	// DoubtfulRecords are from an older database, and may have been changed or deleted since.
	DoubtfulRecords []Record
}

// Losses returns what is missing, or may be.
func (r *Remains) Losses() (l Losses) {
	doubtBelow := ID(0)
	for _, gap := range r.rows.gaps {
		last := (gap.before - 1).Rev()
		if r.hasPosition || gap.before != endOfIDs {
			last = min(last, r.at.rev)
		} else {
			last = MaxRevision
		}
		first := min(max((gap.after+1).Rev(), Initial), last)
		if n := len(l.Revisions); n > 0 && l.Revisions[n-1][1]+1 >= first {
			l.Revisions[n-1][1] = last
		} else {
			l.Revisions = append(l.Revisions, [2]int64{first, last})
		}
		// A key has only one row up to the revision that is compacted. So a row that is lost there has no older one.
		if last > r.at.compacted || r.rows.isShuffled || gap.isGuess {
			doubtBelow = gap.before
		}
	}
	for _, d := range r.rows.damaged {
		if _, isThere := r.rows.search(d.ID); !isThere && r.rows.gapAt(d.ID) != nil {
			l.Heads = append(l.Heads, d)
		}
	}
	for _, row := range r.rows.live() {
		if row.id < doubtBelow || row.isGuess {
			l.DoubtfulKeys = append(l.DoubtfulKeys, row.key)
		}
	}
	l.LacksRecords, l.DoubtfulRecords = !r.records.isWhole(), r.records.guesses
	bounded := slices.Concat([]Record{{}}, r.Records(), []Record{{}})
	for i := range len(r.records.found) + 1 {
		if r.records.hasGapBefore(i) {
			l.RecordGaps = append(l.RecordGaps, [2]Record{bounded[i], bounded[i+1]})
		}
	}
	return l
}

// Write makes a new database at path with the newest version of each key, and with the given records. A key whose value
// is lost gets the value standIn. The file has no history, although its floor says so: it serves only for applying
// further commands, which must meet the same floor as they did before.
func (r *Remains) Write(
	ctx context.Context, path string, owner, applied uint64, records []Record, standIn []byte,
) (err error) {
	b, err := Build(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Discard()) }()
	live := r.rows.live()
	var bytes int64
	for _, row := range live {
		bytes += row.bytes
	}
	if err := checkRoomFor("the new database", path, bytes); err != nil {
		return err
	}
	for _, found := range live {
		row, err := found.read(standIn)
		if err == nil {
			err = cmp.Or(b.Add(&row, found.time), ctx.Err())
		}
		if err != nil {
			return err
		}
	}
	for _, record := range records {
		if err := b.SetRecord(record.Kind, record.Name, record.Data); err != nil {
			return err
		}
	}
	at := position{
		rev: max(r.at.rev, r.rows.newestRev()), floor: r.at.floor, compacted: -1,
		applied: applied, owner: owner, hasOwner: true,
	}
	if err := b.finishAt(ctx, at); err != nil {
		return err
	}
	return b.Publish()
}

// read reads the row from its file again.
func (f *foundRow) read(standIn []byte) (Row, error) {
	cell, err := f.file.Cell(f.place)
	if err != nil {
		return Row{}, err
	}
	row, hasHead, err := decodeCell(cell, f.hasChecksum)
	switch {
	case hasHead && f.isLost:
		row.Value = standIn
	case hasHead && f.hasOwnValue:
		row.Value = f.value
	case err != nil:
		return Row{}, fmt.Errorf("the disk returned different bytes on the second read: %w", err)
	}
	return row.Row, nil
}
