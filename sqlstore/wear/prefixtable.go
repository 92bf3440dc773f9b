package wear

import (
	"slices"
	"strings"
)

const (
	// blockBytes is the least that common file systems write.
	blockBytes = 4096
	// maxDepth bounds the parts of a prefix. /registry/GROUP/RESOURCE/NAMESPACE/ has four.
	maxDepth = 6
	// maxPrefixBytes has room for a resource and the longest namespace.
	maxPrefixBytes = 111
	// maxPrefixes bounds the table of the current hour. When it is full, the keptPrefixes largest stay.
	maxPrefixes  = 256
	keptPrefixes = 64
)

// load is what clients have written to some keys.
type load struct {
	writes  float64
	bytes   float64 // of their requests
	batches float64 // each of the n changes of a batch counts 1/n
}

func (l load) plus(o load) load {
	return load{writes: l.writes + o.writes, bytes: l.bytes + o.bytes, batches: l.batches + o.batches}
}

// logBytes returns about how many bytes the raft log writes for l.
func (l load) logBytes() float64 { return l.bytes + l.batches*blockBytes }

// prefixName is a prefix. A string would need an allocation, or keep the whole key in memory. The zero value stands
// for all others.
type prefixName struct {
	text [maxPrefixBytes]byte
	size uint8
	// depth is the number of parts.
	depth uint8
}

func (p *prefixName) bytes() []byte { return p.text[:p.size] }

// prefixOf returns the prefix under which a key is counted.
func prefixOf(key string) prefixName { return prefixAt(key, maxDepth) }

// parent returns p without its last part. p must not be empty.
func (p *prefixName) parent() prefixName { return prefixAt(p.bytes(), int(p.depth)-1) }

// prefixAt returns the first parts of a key, at most depth of them.
//
// A part ends with a slash or a colon, and the name after the last one is dropped. A key without these separators is
// its own prefix. Its parts end with one of "-_." or before a number, so that job-7 and user42 have parents.
func prefixAt[T string | []byte](key T, depth int) (p prefixName) {
	key = key[:min(len(key), maxPrefixBytes)]
	end := 0
	for i := 1; i < len(key) && int(p.depth) < depth; i++ {
		if key[i] == '/' || key[i] == ':' {
			end = i + 1
			p.depth++
		}
	}

	isFlat := end == 0
	for i := 1; isFlat && i <= len(key) && int(p.depth) < depth; i++ {
		if i == len(key) || endsWord(key[i-1], key[i]) {
			end = i
			p.depth++
		}
	}

	p.size = uint8(copy(p.text[:], key[:end]))
	return p
}

func endsWord(last, next byte) bool {
	beginsNumber := isDigit(next) && !isDigit(last)
	return beginsNumber || strings.IndexByte("-_.", last) >= 0
}

func isDigit(b byte) bool { return '0' <= b && b <= '9' }

type prefixLoad struct {
	name prefixName
	load
}

// prefixTable has the load of each prefix. Invariant: each write is counted once, under some prefix of its key.
type prefixTable map[prefixName]load

func (t prefixTable) add(p prefixName, l load) { t[p] = t[p].plus(l) }

// fold adds each prefix with at most limit logBytes to its parent, the longest first. So /jobs/1/ to /jobs/9999/
// become /jobs/, which stays if it is above the limit.
func (t prefixTable) fold(limit float64) {
	deepest := uint8(0)
	for p := range t {
		deepest = max(deepest, p.depth)
	}
	for depth := deepest; depth > 0; depth-- {
		for p, l := range t {
			if p.depth == depth && l.logBytes() <= limit {
				delete(t, p)
				t.add(p.parent(), l)
			}
		}
	}
}

// shrink folds all but the keptPrefixes largest. That at least halves the others, since a parent gets above the
// limit only with two of them.
func (t prefixTable) shrink() {
	if len(t) <= keptPrefixes {
		return
	}
	sizes := make([]float64, 0, maxPrefixes)
	for _, l := range t {
		sizes = append(sizes, l.logBytes())
	}
	slices.Sort(sizes)
	t.fold(sizes[len(sizes)-1-keptPrefixes])
}

func (t prefixTable) list() []prefixLoad {
	all := make([]prefixLoad, 0, len(t))
	for p, l := range t {
		all = append(all, prefixLoad{p, l})
	}
	return all
}
