package packed

import "slices"

// freeList has arrays that leaves have given up last, for the next leaves that need one of that size. Without it,
// each key would leave ten times its size as garbage, between the leaves, so that the heap could not shrink again.
type freeList struct {
	arrays [64][]byte // at most 256 KiB; nil: the slot is empty
	oldest int        // the slot to overwrite if none is empty
}

// add takes an array that nothing uses any more.
func (f *freeList) add(b []byte) {
	if cap(b) > 2*maxLeafBytes {
		return
	}
	i := slices.IndexFunc(f.arrays[:], func(b []byte) bool { return b == nil })
	if i < 0 {
		i, f.oldest = f.oldest, (f.oldest+1)%len(f.arrays)
	}
	f.arrays[i] = b[:0]
}

// concat returns the parts in an array that has little room to spare.
func (f *freeList) concat(parts ...[]byte) (b []byte) {
	n := 0
	for _, part := range parts {
		n += len(part)
	}
	if i := slices.IndexFunc(f.arrays[:], func(b []byte) bool { return cap(b) >= n && cap(b) <= n+n/8 }); i >= 0 {
		b, f.arrays[i] = f.arrays[i], nil
	} else {
		b = slices.Grow(b, n+n/64) // so that a long value is not copied for each append
	}
	for _, part := range parts {
		b = append(b, part...)
	}
	return b
}

// splice replaces b[from:to]. Unlike slices.Replace, it keeps the capacity close to the length.
func (f *freeList) splice(b []byte, from, to int, with []byte) []byte {
	n := len(b) - (to - from) + len(with)
	if n > cap(b) || cap(b) > n+n/3+16 {
		fitted := f.concat(b[:from], with, b[to:])
		f.add(b)
		return fitted
	}
	if len(with) != to-from {
		copy(b[from+len(with):n], b[to:])
	}
	copy(b[from:n], with)
	return b[:n]
}
