package sqlstore

import (
	"hash/crc32"
	"maps"
	"slices"
	"unsafe"
)

// The checksums of schema 2. SQLite has none, and cards change data.
//
//	what                       has                                    finds
//	checksum of a row, low     the value                              a changed value, when it is read
//	checksum of a row, high    all other columns, and the low half    a changed head, also at the start
//	checksum of a record       all its columns                        a changed record
//	rows_sum in meta           the IDs of all rows                    rows that are missing, or have come back
//	records_sum in meta        the checksums of all records           the same for records, and old versions of them
//	checksum in meta           all other values of meta               a changed position
//
// A row never changes, so its ID stands for its content. Therefore a compaction updates rows_sum without reading
// the rows that it deletes. Both sums are additions modulo 2^64, and change in the transaction that changes the table.

// mix returns a number in which each bit depends on all bits of x. It is the last step of SplitMix64, and different
// arguments give different results.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// hashNumbers returns a hash of a sequence of numbers. That of zeros is not zero.
func hashNumbers(numbers ...int64) uint64 {
	const increment = 0x9e3779b97f4a7c15
	h := uint64(0)
	for _, n := range numbers {
		h = mix((h ^ uint64(n)) + increment)
	}
	return h
}

func crcOf(b []byte) int64 { return int64(crc32.Checksum(b, castagnoli)) }

func crcOfText(s string) int64 { return crcOf(unsafe.Slice(unsafe.StringData(s), len(s))) }

// rowChecksum returns the checksum of a row whose value has the CRC valueCRC. It does not read r.Value.
func rowChecksum(r *Row, unixMilli, valueCRC int64) int64 {
	head := hashNumbers(int64(r.ID), crcOfText(r.Key), r.Create, r.Version, r.Lease, unixMilli, valueCRC)
	return int64(head<<32) | valueCRC
}

// valueCRCOf returns the low half of a row's checksum.
func valueCRCOf(checksum int64) int64 { return int64(uint32(checksum)) }

// sumOfID returns what a row adds to rows_sum.
func sumOfID(id ID) int64 { return int64(hashNumbers(int64(id))) }

func recordChecksum(kind, name string, data []byte) int64 {
	return int64(hashNumbers(crcOfText(kind), crcOfText(name), crcOf(data)))
}

// metaChecksum returns the checksum of all values of table meta but the checksum itself.
func metaChecksum(meta map[string]int64) int64 {
	var numbers []int64
	for _, name := range slices.Sorted(maps.Keys(meta)) {
		if name != metaChecksumName {
			numbers = append(numbers, crcOfText(name), meta[name])
		}
	}
	return int64(hashNumbers(numbers...))
}
