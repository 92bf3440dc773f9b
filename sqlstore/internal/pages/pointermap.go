package pages

import (
	"encoding/binary"
	"iter"
	"slices"
)

// The pointer map has the kind and the parent of each page. Each of its pages describes those that follow it, up to the
// next one. See https://www.sqlite.org/fileformat.html#pointer_map_or_ptrmap_pages.
const (
	firstMapPage  = 2
	mapEntryBytes = 5

	mappedFree  = 2
	mappedChild = 5 // a page of a tree, other than its root
)

// mapPeriod returns the distance between two pages of the pointer map.
func (f File) mapPeriod() uint32 { return uint32(f.Size/mapEntryBytes + 1) }

// Scattered yields the offset and the size of each part of the file into which a walk of the tables would jump more
// than once for each so many bytes. Leaves that were written in the order of their rows share their parent.
func (f File) Scattered(bytesPerJump int64) iter.Seq2[int64, int64] {
	return func(yield func(offset, size int64) bool) {
		for number := int64(firstMapPage); number < int64(f.Count); number += int64(f.mapPeriod()) {
			data, err := f.page(uint32(number))
			if err != nil {
				return
			}
			count := min(int64(f.mapPeriod())-1, int64(f.Count)-number)
			jumps, parent := int64(0), uint32(0)
			for entry := range slices.Chunk(data[:count*mapEntryBytes], mapEntryBytes) {
				if next := binary.BigEndian.Uint32(entry[1:]); entry[0] == mappedChild && next != parent {
					jumps, parent = jumps+1, next
				}
			}
			size := count * int64(f.Size)
			if jumps*bytesPerJump > size && !yield(number*int64(f.Size), size) {
				return
			}
		}
	}
}
