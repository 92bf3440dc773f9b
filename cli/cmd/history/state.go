package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"limpet/api/keyhistory"
	"limpet/sqlstore"
)

// keyRange is a range of keys in the form of etcd's requests: an empty end selects one key, and "\x00" all keys from
// key on.
type keyRange struct{ key, end string }

// prefixRange returns the range of the keys with a prefix.
func prefixRange(prefix string) keyRange {
	if prefix == "" {
		return keyRange{"\x00", "\x00"}
	}
	return keyRange{prefix, clientv3.GetPrefixRangeEnd(prefix)}
}

// keySource has the keys of one revision. Each call returns only as much as may be in memory at a time.
type keySource interface {
	// page returns the first keys of a range, in order, and whether there are more.
	page(ctx context.Context, r keyRange, withValues bool) (_ []*mvccpb.KeyValue, more bool, _ error)
	// values returns the first of the keys, at least one, with their values. A key that does not exist is nil.
	values(ctx context.Context, keys []string) ([]*mvccpb.KeyValue, error)
}

// state reads the keys of one revision, in bounded memory. It changes from the member to the backup when it meets a
// compaction.
type state struct {
	keyhistory.Moment
	// isForeign says that the keys are from the backup of another cluster. Its revisions cannot be compared with the
	// member's.
	isForeign bool

	h      *historyClient
	scope  keyRange
	source keySource
}

// stateAt returns the keys at a point in history. All keys that the caller will ask for must be in scope. The point
// "now" is always the member's.
func (h *historyClient) stateAt(ctx context.Context, point historyPoint, scope keyRange) (*state, error) {
	if h.onlyBackup() && point != (historyPoint{}) {
		return h.backupState(ctx, point, scope, nil)
	}
	m, err := h.resolve(ctx, point)
	if tooOld, ok := errors.AsType[*tooOldError](err); ok {
		return h.backupState(ctx, point, scope, tooOld)
	}
	if err != nil {
		return nil, err
	}
	if h.backupIsCloser(ctx, point, m) {
		return h.backupState(ctx, point, scope, nil)
	}
	return h.memberState(m, scope), nil
}

// backupIsCloser reports whether the member has found m for a time only because its clock was far behind, and it has
// compacted the right revision.
func (h *historyClient) backupIsCloser(ctx context.Context, point historyPoint, m keyhistory.Moment) bool {
	if m.Time == 0 || point.at.UnixMilli()-m.Time <= sqlstore.MaxSkewMs {
		return false
	}
	if _, err := h.resolve(ctx, historyPoint{rev: sqlstore.Initial}); err == nil {
		return false // nothing is compacted
	}
	b, err := h.openBackup(ctx)
	if err != nil {
		return false
	}
	other, err := b.find(ctx, point)
	return err == nil && other.Time-m.Time > sqlstore.MaxSkewMs
}

// stateAtRevision is stateAt without the time, so it needs only etcd's API. Revision 0 is the newest one.
func (h *historyClient) stateAtRevision(ctx context.Context, rev int64, scope keyRange) (*state, error) {
	if !h.onlyBackup() {
		return h.memberState(keyhistory.Moment{Revision: rev}, scope), nil
	}

	s, err := h.backupState(ctx, historyPoint{rev: rev}, scope, nil)
	if err != nil || rev != 0 {
		return s, err
	}
	if newest := h.backup.Summary().Newest; s.Revision < newest {
		return nil, fmt.Errorf("the backup is complete only up to revision %d of %d; "+
			"give --rev %[1]d if you mean that state", s.Revision, newest)
	}
	return s, nil
}

// memberState returns the keys at a revision without asking for it. Revision 0 is the newest one, until a
// page of keys is read.
func (h *historyClient) memberState(m keyhistory.Moment, scope keyRange) *state {
	s := &state{Moment: m, h: h, scope: scope}
	s.source = memberKeys{h, &s.Revision}
	return s
}

// ask calls question, which uses s.source. If the member has compacted the revision, it asks the backup.
func (s *state) ask(ctx context.Context, question func() error) error {
	err := question()
	if _, isMember := s.source.(memberKeys); err == nil || !isMember {
		return err
	}
	err = s.h.explainReadError(ctx, s.Revision, err)
	tooOld, ok := errors.AsType[*tooOldError](err)
	if !ok || s.h.onlyBackup() { // that backup may be another cluster's
		return err
	}
	old, err := s.h.backupState(ctx, historyPoint{rev: s.Revision}, s.scope, tooOld)
	if err != nil {
		return err
	}
	s.source = old.source
	if err := question(); err != nil {
		return withBackupError(tooOld, err)
	}
	return nil
}

// eachKey calls fn for the keys of a range, in order.
func (s *state) eachKey(ctx context.Context, r keyRange, withValues bool, fn func(*mvccpb.KeyValue) error) error {
	keys := keyIterator{state: s, rest: r, withValues: withValues}
	for {
		kv, err := keys.peek(ctx)
		if kv == nil || err != nil {
			return err
		}
		if err := fn(keys.take()); err != nil {
			return err
		}
	}
}

// Values returns a function that returns the next of the keys at each call; nil if that does not exist. It reads many
// keys at once.
func (s *state) Values(ctx context.Context, keys []string) (next func() (*mvccpb.KeyValue, error)) {
	var page []*mvccpb.KeyValue
	return func() (*mvccpb.KeyValue, error) {
		if len(page) == 0 {
			err := s.ask(ctx, func() (err error) {
				page, err = s.source.values(ctx, keys)
				return err
			})
			if err != nil {
				return nil, err
			}
			keys = keys[len(page):]
		}
		return takeFirst(&page), nil
	}
}

// keyIterator reads the keys of a range in order, a page at a time.
type keyIterator struct {
	state      *state
	rest       keyRange
	withValues bool
	page       []*mvccpb.KeyValue
	isLastPage bool
}

// peek returns the current key, or nil after the last one.
func (it *keyIterator) peek(ctx context.Context) (*mvccpb.KeyValue, error) {
	if len(it.page) == 0 && !it.isLastPage {
		var more bool
		err := it.state.ask(ctx, func() (err error) {
			it.page, more, err = it.state.source.page(ctx, it.rest, it.withValues)
			return err
		})
		if err != nil {
			return nil, err
		}
		it.isLastPage = !more || len(it.page) == 0
		if !it.isLastPage {
			it.rest.key = string(it.page[len(it.page)-1].Key) + "\x00"
		}
	}
	if len(it.page) == 0 {
		return nil, nil
	}
	return it.page[0], nil
}

// take returns the key that peek has returned, and moves on.
func (it *keyIterator) take() *mvccpb.KeyValue { return takeFirst(&it.page) }

// takeFirst removes the first key from a page, so that its value can be collected.
func takeFirst(page *[]*mvccpb.KeyValue) *mvccpb.KeyValue {
	kv := (*page)[0]
	(*page)[0] = nil
	*page = (*page)[1:]
	return kv
}

// How many keys are read from a member at once. A value may have a megabyte or more.
const (
	keysPerPage = 5000
	// A page with values may always have fewValues. Larger pages, and transactions, are limited by a batchSize.
	fewValues     = 64
	maxPageValues = 1024 // etcd builds the whole page in memory, even if its values turn out to be large
	firstTxnKeys  = 8
	maxTxnKeys    = 128     // the default of --max-txn-ops
	maxBatchBytes = 4 << 20 // of the answer
)

// batchSize is the number of keys whose values one request reads. That may be too many operations for the member, or
// too many bytes for the memory or the link. So it doubles only after an answer that was small and quick.
type batchSize struct{ keys, most int }

func (s *batchSize) next() int { return min(s.keys, s.most) }

// readBatch sends a request for n keys, and lets size grow. It refuses an answer of more than maxBatchBytes, which
// etcd's own client would accept.
func readBatch[Request any, Response proto.Message](
	ctx context.Context, h *historyClient, size *batchSize, n int,
	send func(pb.KVClient, context.Context, Request, ...grpc.CallOption) (Response, error), request Request,
) (resp Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	client, err := h.sharedEtcdClient()
	if err != nil {
		return resp, err
	}

	began := time.Now()
	resp, err = send(pb.NewKVClient(client.ActiveConnection()), ctx, request, grpc.MaxCallRecvMsgSize(maxBatchBytes))
	if err == nil {
		size.noteAnswer(n, resp, time.Since(began) < h.Timeout/4)
	}
	return resp, err
}

func (s *batchSize) noteAnswer(n int, answer proto.Message, wasQuick bool) {
	if wasQuick && proto.Size(answer) < maxBatchBytes/4 {
		s.keys = max(s.keys, 2*n)
	}
}

// memberKeys is the keySource of a member's history.
type memberKeys struct {
	h   *historyClient
	rev *int64 // if it is 0, the first page sets it
}

// page first tries a large page of values, if the last ones were small. After any error, it reads few values for good.
func (m memberKeys) page(ctx context.Context, r keyRange, withValues bool) ([]*mvccpb.KeyValue, bool, error) {
	size := &m.h.pageSize
	if n := size.next(); withValues && r.end != "" && n > fewValues {
		request := &pb.RangeRequest{
			Key: []byte(r.key), RangeEnd: []byte(r.end), Limit: int64(n), Revision: *m.rev, Serializable: m.h.local,
		}
		if resp, err := readBatch(ctx, m.h, size, n, pb.KVClient.Range, request); err == nil {
			return m.keysOf(resp)
		}
		size.most = fewValues
	}

	options := []clientv3.OpOption{clientv3.WithRange(r.end), clientv3.WithRev(*m.rev)}
	if withValues {
		options = append(options, clientv3.WithLimit(fewValues))
	} else {
		options = append(options, clientv3.WithLimit(keysPerPage), clientv3.WithKeysOnly())
	}
	began := time.Now()
	resp, err := m.h.readRange(ctx, r.key, options...)
	if err != nil {
		return nil, false, err
	}
	if withValues && resp.More {
		size.noteAnswer(fewValues, (*pb.RangeResponse)(resp), time.Since(began) < m.h.Timeout/4)
	}
	return m.keysOf((*pb.RangeResponse)(resp))
}

func (m memberKeys) keysOf(page *pb.RangeResponse) (_ []*mvccpb.KeyValue, more bool, _ error) {
	*m.rev = cmp.Or(*m.rev, page.Header.Revision)
	return page.Kvs, page.More, nil
}

// values reads many keys in one transaction. After any error their number is halved for good. The first key is then
// read alone, which also returns an error that has another cause.
func (m memberKeys) values(ctx context.Context, keys []string) ([]*mvccpb.KeyValue, error) {
	if n := min(len(keys), m.h.txnSize.next()); n > 1 {
		found, err := m.readTogether(ctx, keys[:n])
		if err == nil {
			return found, nil
		}
		m.h.txnSize.most = n / 2
	}

	m.rev = new(*m.rev) // a revision of 0 stays, so that no compaction overtakes a long list of keys
	found, _, err := m.page(ctx, keyRange{key: keys[0]}, true)
	return []*mvccpb.KeyValue{firstOrNil(found)}, err
}

func (m memberKeys) readTogether(ctx context.Context, keys []string) (found []*mvccpb.KeyValue, _ error) {
	txn := new(pb.TxnRequest)
	for _, key := range keys {
		get := &pb.RangeRequest{Key: []byte(key), Revision: *m.rev, Serializable: m.h.local}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: get}})
	}
	resp, err := readBatch(ctx, m.h, &m.h.txnSize, len(keys), pb.KVClient.Txn, txn)
	if err != nil {
		return nil, err
	}

	for _, answer := range resp.Responses {
		found = append(found, firstOrNil(answer.GetResponseRange().GetKvs()))
	}
	return found, nil
}

func firstOrNil(found []*mvccpb.KeyValue) *mvccpb.KeyValue {
	if len(found) == 0 {
		return nil
	}
	return found[0]
}
