package txn

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/auth"
	"limpet/sqlstore"
	"limpet/v2tree"
)

// MaxLeaseTTL is etcd's limit in seconds.
const MaxLeaseTTL = 9_000_000_000

// Kinds of records in the store.
const (
	recordLease    = "lease"
	recordAlarm    = "alarm"
	recordMember   = "member"
	recordRemoved  = "removed"
	recordCluster  = "cluster"
	recordRotation = "rotation"
	recordBackup   = "backup"
)

// State is everything that the cluster has agreed on. Only one goroutine may use it. Others learn about
// changes from Effects.
type State struct {
	kv     *sqlstore.Writer
	leases map[int64]int64 // granted TTLs in seconds, by ID
	alarms map[Alarm]bool
	rules  *auth.Rules
	v2     *v2tree.Tree
	membership
	effects   Effects
	replaying bool  // see Replay
	err       error // see Err

	response           responseState
	batchResponseBytes int // read for responses since the last TakeEffects
}

// Moment is when a command is applied.
type Moment struct {
	Index     uint64 // of its log entry
	UnixMilli int64  // by the clock of the member that has proposed it
}

// Alarm is an active alarm.
type Alarm struct {
	Member uint64
	Type   pb.AlarmType
}

// name returns the name of the alarm's record.
func (a Alarm) name() string { return fmt.Sprintf("%x/%s", a.Member, a.Type) }

// Effects says what commands have changed since the last TakeEffects, except keys.
type Effects struct {
	Leases  []LeaseChange // in order, since an ID can be granted again
	Alarms  bool          // the set of alarms changed
	Members bool          // the set of members changed
	Rules   bool          // users, roles or permissions changed
	V2      bool          // the v2 keyspace changed, or its counts
	// V2Events has all changes of the v2 keys, also more than the v2 keyspace remembers.
	V2Events []*v2tree.Event
	Tokens   []auth.TokenChange
	Ops      Ops
}

// Ops counts operations, as etcd's mvcc metrics do. It does not count keys. A command with more than one
// operation also counts as a transaction.
type Ops struct {
	Puts, Deletes, Ranges, Txns int64
	PutBytes                    int64 // keys and values
}

func (o Ops) total() int64 { return o.Puts + o.Deletes + o.Ranges }

// Lease has the ID of a lease, and its granted TTL in seconds.
type Lease struct {
	ID, TTL int64
}

// LeaseChange is a lease that was granted or revoked.
type LeaseChange struct {
	Lease
	Revoked bool
}

type leaseRecord struct {
	TTL int64 `json:"ttl"`
}

// LeaseRecord returns the record of a lease.
func LeaseRecord(l Lease) (kind, name string, data []byte) {
	data, _ = json.Marshal(leaseRecord{TTL: l.TTL}) // a number cannot fail to marshal
	return recordLease, strconv.FormatInt(l.ID, 10), data
}

// ParseLease reads the record of a lease. For other records, ok is false.
func ParseLease(kind, name string, data []byte) (l Lease, ok bool, err error) {
	if kind != recordLease {
		return Lease{}, false, nil
	}
	id, err := strconv.ParseInt(name, 10, 64)
	if err != nil {
		return Lease{}, false, fmt.Errorf("lease record %q: %w", name, err)
	}
	var r leaseRecord
	if err := json.Unmarshal(data, &r); err != nil {
		return Lease{}, false, fmt.Errorf("lease record %q: %w", name, err)
	}
	return Lease{ID: id, TTL: r.TTL}, true, nil
}

// Load reads the state from the records of a store.
func Load(store *sqlstore.Store) (*State, error) { return LoadWithin(store, 0) }

// LoadWithin is Load for a state that keeps at most so many bytes of v2 events in memory; 0: all that are stored.
func LoadWithin(store *sqlstore.Store, v2EventBytes int64) (*State, error) {
	return LoadRecords(store, store.Records, v2EventBytes)
}

// LoadRecords is LoadWithin for the records of an image that store is about to adopt.
func LoadRecords(store *sqlstore.Store, records sqlstore.RecordReader, v2EventBytes int64) (*State, error) {
	st := &State{
		kv:         store.Writer(),
		leases:     make(map[int64]int64),
		alarms:     make(map[Alarm]bool),
		rules:      auth.NewRules(),
		v2:         v2tree.New(store.Writer()),
		membership: membership{members: make(map[uint64]*Member), removed: make(map[uint64]bool)},
	}
	if v2EventBytes > 0 {
		st.v2.LimitEvents(v2EventBytes)
	}
	err := errors.Join(
		records(recordLease, func(name string, data []byte) error {
			l, _, err := ParseLease(recordLease, name, data)
			if err == nil {
				st.leases[l.ID] = l.TTL
			}
			return err
		}),
		records(recordAlarm, func(name string, data []byte) error {
			var a Alarm
			err := json.Unmarshal(data, &a)
			st.alarms[a] = true
			return err
		}),
		records(recordMember, st.loadMember),
		records(recordRemoved, st.loadRemoved),
		records(recordCluster, st.loadCluster),
		records(recordRotation, st.loadRotation),
		records(recordBackup, st.loadBackup),
		st.loadRules(records),
		st.loadV2(records))
	if err != nil {
		return nil, fmt.Errorf("read the records: %w", err)
	}
	st.kv.OfferRecords(st.eachRecord)
	return st, nil
}

// TakeEffects returns the effects since the last call.
func (st *State) TakeEffects() Effects {
	e := st.effects
	st.effects, st.batchResponseBytes = Effects{}, 0
	return e
}

// Leases returns all leases ordered by ID.
func (st *State) Leases() []Lease {
	out := make([]Lease, 0, len(st.leases))
	for id, ttl := range st.leases {
		out = append(out, Lease{id, ttl})
	}
	sort.Slice(out, func(i, j int) bool { return out[i].ID < out[j].ID })
	return out
}

// Alarms returns the active alarms, ordered by type and member.
func (st *State) Alarms() []Alarm {
	out := slices.AppendSeq(make([]Alarm, 0, len(st.alarms)), maps.Keys(st.alarms))
	sort.Slice(out, func(i, j int) bool {
		return cmp.Or(cmp.Compare(out[i].Type, out[j].Type), cmp.Compare(out[i].Member, out[j].Member)) < 0
	})
	return out
}

// admit returns an error if an alarm forbids the command. It runs before any change.
func (st *State) admit(cmd Command) error {
	if len(st.alarms) == 0 {
		return nil
	}
	return Admit(slices.Collect(maps.Keys(st.alarms)), cmd)
}

// Admit returns an error if one of the alarms forbids the command (etcd's corrupt and capped appliers).
func Admit(alarms []Alarm, cmd Command) error {
	raised := func(t pb.AlarmType) bool {
		return slices.ContainsFunc(alarms, func(a Alarm) bool { return a.Type == t })
	}
	if raised(pb.AlarmType_CORRUPT) {
		switch cmd.(type) {
		case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.TxnRequest, *pb.CompactionRequest,
			*pb.LeaseGrantRequest, *pb.LeaseRevokeRequest:
			return ErrCorrupt
		}
	}
	if q, ok := cmd.(*v2tree.Request); ok && q.Adds() && raised(pb.AlarmType_CORRUPT) {
		return ErrCorrupt
	}
	if raised(pb.AlarmType_NOSPACE) && Cost(cmd) > 0 {
		return ErrNoSpace
	}
	return nil
}

// Apply executes a command. The response is a response message of etcd, Membership or *RulesChange. On error
// nothing has changed.
func (st *State) Apply(cmd Command, at Moment) (resp any, err error) {
	if st.err != nil {
		return nil, st.err
	}
	caller := auth.Caller{}
	if as, ok := cmd.(*As); ok {
		caller, cmd = as.Caller, as.Command
	}
	if err := st.admit(cmd); err != nil {
		return nil, err
	}
	if err := st.permit(caller, cmd); err != nil {
		return nil, err
	}
	st.kv.SetIndex(at.Index)
	st.kv.Begin(at.UnixMilli)
	before := st.effects.Ops.total()
	resp, err = st.executeOrAbandon(caller, cmd, at)
	if st.err != nil {
		return nil, st.err
	}
	st.kv.End()
	if st.effects.Ops.total() > before+1 {
		st.effects.Ops.Txns++
	}
	if st.response.err != nil {
		resp, err, st.response.err = nil, st.response.err, nil
	}
	return resp, err
}

// Replay executes a command whose response nobody needs. It does not read what only the response would have,
// which can be the whole store.
func (st *State) Replay(cmd Command, at Moment) {
	st.replaying = true
	_, _ = st.Apply(cmd, at)
	st.replaying = false
}

func (st *State) execute(caller auth.Caller, cmd Command, at Moment) (resp any, err error) {
	switch c := cmd.(type) {
	case *pb.PutRequest:
		return st.put(c)
	case *pb.DeleteRangeRequest:
		return st.deleteRange(c)
	case *pb.TxnRequest:
		return st.txn(c)
	case *pb.CompactionRequest:
		return st.compact(c)
	case *pb.LeaseGrantRequest:
		return st.leaseGrant(c)
	case *pb.LeaseRevokeRequest:
		return st.leaseRevoke(c)
	case *pb.AlarmRequest:
		return st.alarm(c), nil
	case *Found, *Member, *MemberAdd, *MemberRemove, *MemberUpdate, *MemberPromote, *MemberRelease, *RotationStep, *Backup:
		return st.applyMembership(c)
	case *Login:
		return st.issueToken(caller, c, at.Index)
	case *v2tree.Request, *v2tree.Expire:
		return st.applyV2(c)
	}
	return st.applyRules(cmd)
}

// applyMembership executes a command about members, and returns all members.
func (st *State) applyMembership(cmd Command) (resp any, err error) {
	switch c := cmd.(type) {
	case *Found:
		err = st.found(c)
	case *Member:
		err = st.updateMember(c)
	case *MemberAdd:
		err = st.memberAdd(c)
	case *MemberRemove:
		err = st.memberRemove(c)
	case *MemberUpdate:
		err = st.memberUpdate(c)
	case *MemberPromote:
		err = st.memberPromote(c)
	case *MemberRelease:
		err = st.memberRelease(c)
	case *RotationStep:
		err = st.rotationStep(c)
	case *Backup:
		st.setBackup(c)
	}
	if err != nil {
		return nil, err
	}
	return Membership(st.Members()), nil
}

// Cost estimates how many bytes a command adds to the database; 0 if it adds nothing (etcd
// BackendQuota.Cost).
func Cost(cmd Command) int {
	const leaseOverhead = 64
	switch c := cmd.(type) {
	case *pb.PutRequest:
		return costPut(c)
	case *pb.TxnRequest:
		return costTxn(c)
	case *pb.LeaseGrantRequest:
		return leaseOverhead
	case *v2tree.Request:
		return costV2(c)
	}
	return 0
}

func costPut(r *pb.PutRequest) int {
	const kvOverhead = 256
	return kvOverhead + len(r.Key) + len(r.Value)
}

func costTxn(r *pb.TxnRequest) int { return max(costOps(r.Success), costOps(r.Failure)) }

func costOps(ops []*pb.RequestOp) int {
	n := 0
	for _, op := range ops {
		if p := op.GetRequestPut(); p != nil {
			n += costPut(p)
		}
		if t := op.GetRequestTxn(); t != nil {
			n += costTxn(t)
		}
	}
	return n
}

func (st *State) compact(r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	switch err := st.kv.Compact(r.Revision); {
	case errors.Is(err, sqlstore.ErrCompacted):
		return nil, ErrCompacted
	case errors.Is(err, sqlstore.ErrFuture):
		return nil, ErrFutureRev
	}
	return &pb.CompactionResponse{Header: st.header()}, nil
}

func (st *State) leaseGrant(r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if r.TTL > MaxLeaseTTL {
		return nil, ErrLeaseTTLTooLong
	}
	if _, exists := st.leases[r.ID]; exists {
		return nil, ErrLeaseExists
	}
	st.leases[r.ID] = r.TTL
	st.kv.SetRecord(LeaseRecord(Lease{r.ID, r.TTL}))
	st.effects.Leases = append(st.effects.Leases, LeaseChange{Lease: Lease{r.ID, r.TTL}})
	return &pb.LeaseGrantResponse{Header: st.header(), ID: r.ID, TTL: r.TTL}, nil
}

// leaseRevoke deletes a lease and its keys, in one revision and in the order of the keys.
func (st *State) leaseRevoke(r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if _, ok := st.leases[r.ID]; !ok {
		return nil, ErrLeaseNotFound
	}
	st.effects.Ops.Deletes += int64(st.kv.DeleteLeaseKeys(r.ID))
	delete(st.leases, r.ID)
	st.kv.DeleteRecord(recordLease, strconv.FormatInt(r.ID, 10))
	st.effects.Leases = append(st.effects.Leases, LeaseChange{Lease: Lease{ID: r.ID}, Revoked: true})
	return &pb.LeaseRevokeResponse{Header: st.header()}, nil
}

func (st *State) alarm(r *pb.AlarmRequest) *pb.AlarmResponse {
	resp := &pb.AlarmResponse{Header: st.header()}
	a := Alarm{r.MemberID, r.Alarm}
	switch {
	case r.Action == pb.AlarmRequest_ACTIVATE && r.Alarm != pb.AlarmType_NONE:
		if !st.alarms[a] {
			data, _ := json.Marshal(a) // two numbers cannot fail to marshal
			st.alarms[a] = true
			st.kv.SetRecord(recordAlarm, a.name(), data)
			st.effects.Alarms = true
		}
	case r.Action == pb.AlarmRequest_DEACTIVATE && st.alarms[a]:
		delete(st.alarms, a)
		st.kv.DeleteRecord(recordAlarm, a.name())
		st.effects.Alarms = true
	default:
		return resp
	}
	resp.Alarms = []*pb.AlarmMember{{MemberID: a.Member, Alarm: a.Type}}
	return resp
}

// header returns a response header with the revision after the changes so far.
func (st *State) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: st.kv.View().Rev()}
}
