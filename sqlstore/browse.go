package sqlstore

// This file has what people need to look through the keys.

// Match selects keys. It runs under a lock, so it must be quick. It must not keep its argument. nil selects all.
type Match func(key string) bool

func (m Match) selects(key []byte) bool { return m == nil || m(stringOf(key)) }

// eachVersion calls fn for the keys in span that exist in the view, until it returns false. fn runs under mu.
func (v View) eachVersion(span Span, fn func(key []byte, id ID) bool) {
	v.s.mem.eachEntry(span.Key, func(key []byte, e *entry) bool {
		if !span.Contains(stringOf(key)) {
			return false
		}
		ver, exists := v.versionOf(e)
		return !exists || fn(key, ver.id)
	})
}

// First returns the first key in span that match selects; nil if there is none. The row has only Key and ID. First
// reads only the key index.
func (v View) First(span Span, match Match) (first *Row, err error) {
	v.eachVersion(span, func(key []byte, id ID) bool {
		if match.selects(key) {
			first = &Row{ID: id, Key: string(key)}
		}
		return first == nil
	})
	return first, v.checkFloor()
}

// Usage is the result of View.Usage.
type Usage struct {
	Keys  int64
	Bytes int64 // of the values; an estimate if Read is below Keys, and -1 if a row could not be read
	Read  int   // number of rows whose sizes were read
}

// Usage counts the keys in spans, and the bytes of their values. The key index has no sizes, so it reads rows: all of
// them, or else between maxRows/2 and maxRows at even distances.
func (v View) Usage(spans []Span, maxRows int) (Usage, error) {
	var u Usage
	var ids []ID
	distance := int64(1)
	for _, span := range spans {
		v.eachVersion(span, func(_ []byte, id ID) bool {
			if u.Keys%distance == 0 {
				ids = append(ids, id)
			}
			if len(ids) > maxRows {
				ids, distance = everySecond(ids), 2*distance
			}
			u.Keys++
			return true
		})
	}
	u.Read = len(ids)
	for _, id := range ids {
		size, err := v.s.valueSize(id)
		if err != nil {
			u.Bytes = -1
			return u, v.checkFloor()
		}
		u.Bytes += size
	}
	if distance > 1 {
		u.Bytes = int64(float64(u.Bytes) / float64(u.Read) * float64(u.Keys))
	}
	return u, v.checkFloor()
}

// everySecond keeps the first, the third and so on.
func everySecond(ids []ID) []ID {
	for i := 0; i < len(ids); i += 2 {
		ids[i/2] = ids[i]
	}
	return ids[:(len(ids)+1)/2]
}

// valueSize returns the size of a row's value without reading the value; 0 if a compaction has deleted the row.
func (s *Store) valueSize(id ID) (size int64, err error) {
	if c := s.mem.tailChange(rowRequest{id: id}); c != nil {
		return c.Size, nil
	}
	err = s.readers.read(func(r *reader) error {
		return r.lookUpSizes.scan(func(cols []column) error {
			size = cols[numberCols].Int
			return errStop
		}, int64(id))
	})
	return size, err
}
