package server

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"log/slog"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/internal/encryption"
	"limpet/internal/member/settings"
	"limpet/internal/member/sharedbackup"
	"limpet/server/datadir"
	"limpet/server/internal/offline"
	"limpet/sqlstore"
)

// copiesTimeout limits how long another member may take for the next row or record.
const copiesTimeout = time.Minute

// copiesRequest asks another member for its records, or for the rows with IDs in [From, To).
type copiesRequest struct {
	Records  bool
	From, To sqlstore.ID
}

// copiedItem is a row or a record. The answer to a copiesRequest is a stream of them, as JSON.
type copiedItem struct {
	ID                           sqlstore.ID
	Create, Version, Lease, Time int64
	Kind                         string // of a record
	Key, Value                   []byte // of a record: its name and its data
}

// goodCopies implements sqlstore.Sources. The other boards come first, then the own log, backup and snapshots.
func (p *peering) goodCopies(ctx context.Context) iter.Seq[sqlstore.Source] {
	return func(yield func(sqlstore.Source) bool) {
		for source := range p.otherBoards(ctx) {
			if !yield(source) {
				return
			}
		}
		for source := range p.ownSources(ctx, p.dir) {
			if !yield(source) {
				return
			}
		}
		if r := p.later.replica.Load(); r != nil && !p.local.KnowsOtherBoards() {
			p.yieldReplayed(ctx, r.store, yield)
		}
	}
}

// otherBoards implements sqlstore.Sources without the places that may be on this member's disk.
func (p *peering) otherBoards(ctx context.Context) iter.Seq[sqlstore.Source] {
	return func(yield func(sqlstore.Source) bool) {
		for _, member := range p.answeringBoards(ctx) {
			if !yield(p.sourceAt(member)) {
				return
			}
		}
	}
}

// isSoleMember reports whether this is the only member of its cluster.
func (p *peering) isSoleMember() bool {
	r := p.later.replica.Load()
	return r != nil && r.node.ReadsLocally() && len(r.node.Membership().Members) == 1
}

// lastReturn returns the last time at which a board without any connection to this member got one.
func (p *peering) lastReturn() (last time.Time) {
	if r := p.later.replica.Load(); r != nil {
		for _, m := range r.node.Membership().Boards() {
			if since := p.port.MemberStats(m.ID).Since; since.After(last) {
				last = since
			}
		}
	}
	return last
}

// answeringBoards returns the other boards that are likely to answer.
func (p *peering) answeringBoards(ctx context.Context) (members []uint64) {
	if r := p.later.replica.Load(); r != nil {
		for _, m := range r.node.Membership().Boards() {
			if m.ID != r.self && !p.port.MemberStats(m.ID).Since.IsZero() {
				members = append(members, m.ID)
			}
		}
	}
	if len(members) > 0 {
		return members // at once, while asking would wait for a board that is off
	}
	for _, d := range p.local.FindOtherBoards(ctx) {
		members = append(members, d.ID)
	}
	return members
}

// sourceAt returns what is good in the database of another member.
func (p *peering) sourceAt(member uint64) sqlstore.Source {
	return sqlstore.Source{
		Rows: func(ctx context.Context, from, to sqlstore.ID, fn func(*sqlstore.Row, int64) error) error {
			return p.receiveCopies(ctx, member, copiesRequest{From: from, To: to}, func(c *copiedItem) error {
				row := &sqlstore.Row{ID: c.ID, Create: c.Create, Version: c.Version, Lease: c.Lease}
				row.Key, row.Value = string(c.Key), c.Value
				return fn(row, c.Time)
			})
		},
		Records: func(ctx context.Context, fn func(sqlstore.Record) error) error {
			return p.receiveCopies(ctx, member, copiesRequest{Records: true}, func(c *copiedItem) error {
				return fn(sqlstore.Record{Kind: c.Kind, Name: string(c.Key), Data: c.Value})
			})
		},
	}
}

// receiveCopies calls fn for each item that a member sends.
func (p *peering) receiveCopies(ctx context.Context, member uint64, q copiesRequest, fn func(*copiedItem) error) error {
	timeout := copiesTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2) // if this member hangs, the next one is still asked
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(timeout, cancel)
	defer silence.Stop()
	request, err := json.Marshal(q)
	if err != nil {
		return err
	}
	in, out := io.Pipe()
	defer func() { _ = in.Close() }()
	// Owner: this call; ends with the stream, or with cancel.
	go func() { _ = out.CloseWithError(p.local.Receive(ctx, member, "Copies", wrapperspb.Bytes(request), out)) }()
	for decoder := json.NewDecoder(in); err == nil; {
		item := new(copiedItem)
		err = decoder.Decode(item)
		if err == nil {
			silence.Stop()
			err = fn(item)
			silence.Reset(timeout)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// serveCopies answers a copiesRequest. It also works while this member's database does not open. So members that
// have damage in different rows repair each other.
func (p *peering) serveCopies(ctx context.Context, request *wrapperspb.BytesValue, w io.Writer) error {
	var q copiesRequest
	if err := json.Unmarshal(request.Value, &q); err != nil {
		return err
	}
	p.paceCall(ctx)
	source := sqlstore.FileSource(p.dir.Database())
	if better := p.ownRows.Load(); better != nil {
		source = *better
	}
	encoder := json.NewEncoder(w)
	if q.Records {
		return source.Records(ctx, func(r sqlstore.Record) error {
			return encoder.Encode(copiedItem{Kind: r.Kind, Key: []byte(r.Name), Value: r.Data})
		})
	}
	return source.Rows(ctx, q.From, q.To, func(r *sqlstore.Row, unixMilli int64) error {
		return encoder.Encode(copiedItem{r.ID, r.Create, r.Version, r.Lease, unixMilli, "", r.KeyBytes(), r.Value})
	})
}

// ownSources returns where a member finds a good copy of a row without other members: in its log, its backup and its
// snapshots. The database and the log need not be open. A temporary file is removed when the next source is requested,
// or else by the next start.
func (e *environment) ownSources(ctx context.Context, dir *datadir.Dir) iter.Seq[sqlstore.Source] {
	return func(yield func(sqlstore.Source) bool) {
		if yield(offline.LogSource(dir.RaftLog())) {
			e.copiesOf(dir).YieldSources(ctx, sqlstore.FileSource(dir.Database()), yield)
		}
	}
}

func (e *environment) copiesOf(dir *datadir.Dir) *offline.OwnCopies {
	skipped := func(where string, why error) {
		level := slog.LevelWarn
		if errors.Is(why, context.Canceled) {
			level = slog.LevelDebug
		}
		e.log.Log(context.Background(), level, "a copy cannot be used for the repair", "copy", where, "error", why)
	}
	keys, err := settings.RecoveryKeys(&e.cfg.Config)
	if err != nil {
		skipped("encrypted copies", err)
	}
	place, store := sharedbackup.Place(&e.cfg.Config)
	return &offline.OwnCopies{
		Cfg: &e.cfg.Config, Cluster: dir.Identity().Cluster(), Backup: place, Store: store,
		Keys: encryption.RecoveryKeys(keys), Spool: dir.Path(), Skipped: skipped, Contents: &e.snapshotContents,
	}
}
