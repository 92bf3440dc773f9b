package watch

import "limpet/sqlstore"

// maxPreviousRows is more than the number of events in a piece.
const maxPreviousRows = pullBytes/sqlstore.RowOverhead + 1

// previousRow is the version before a change.
type previousRow struct {
	of  sqlstore.ID
	row *sqlstore.Row
}

// previousReader reads the versions before the events of some commits. If one is not in memory, it reads those of the
// next events too, as far as they fit into the piece.
type previousReader struct {
	stream   *Stream
	response *Response
	commits  []*sqlstore.Commit

	ahead []*sqlstore.Row // the results of the next calls of read
}

// read returns the version before row. As in etcd, there is none if it is compacted already. It must be called for each
// event that needs one, in their order.
func (p *previousReader) read(row *sqlstore.Row) (*sqlstore.Row, error) {
	if len(p.ahead) == 0 {
		if previous, ok := p.stream.hub.previousInMemory(row); ok {
			return previous, nil
		}
		if err := p.readAhead(row.ID); err != nil {
			return nil, err
		}
	}

	previous := p.ahead[0]
	p.ahead = p.ahead[1:]
	return previous, nil
}

func (p *previousReader) readAhead(from sqlstore.ID) (err error) {
	if !p.stream.tryPermit() {
		return errNoPermit
	}

	w := p.response.watcher
	var changes []*sqlstore.Row
	for row := range w.eventsIn(p.commits, from) {
		if w.needsPrevious(row) {
			changes = append(changes, row)
		}
		if len(changes) == maxPreviousRows {
			break
		}
	}
	p.ahead, err = p.stream.hub.source.PreviousOf(changes, int64(pullBytes-p.response.bytes))
	return err
}

// previousInMemory returns the version before row, if that needs no disk.
func (h *Hub) previousInMemory(row *sqlstore.Row) (_ *sqlstore.Row, ok bool) {
	store, ok := h.source.(*sqlstore.Store)
	if !ok {
		return nil, false
	}
	view, err := store.At(row.ID.Rev() - 1)
	if err != nil {
		return nil, false
	}

	if last := h.lastPrevious.Load(); last != nil && last.of == row.ID {
		return last.row, true
	}
	previous, ok := view.GetFromMemory(row.Key)
	if ok {
		h.lastPrevious.Store(&previousRow{row.ID, previous})
	}
	return previous, ok
}
