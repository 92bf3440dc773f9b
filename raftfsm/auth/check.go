package auth

import (
	"cmp"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Caller is the user of a request, determined when the request arrived. The zero value means that there is
// none.
type Caller struct {
	User     string
	Revision uint64 // of the rules at that time, or the one in the user's JWT
}

// LeaseKeys returns the first key that is attached to a lease and is not below from.
type LeaseKeys func(lease int64, from string) (key string, ok bool)

// Known returns an error if authentication is enabled and the request has no user.
func (r *Rules) Known(c Caller) error {
	if r.enabled && c == (Caller{}) {
		return ErrUserEmpty
	}
	return nil
}

// Admin returns an error unless the caller has the role root.
func (r *Rules) Admin(c Caller) error {
	switch {
	case !r.enabled:
		return nil
	case c.User == "":
		return ErrUserEmpty
	case r.users[c.User] == nil:
		return ErrUserNotFound
	case !r.HasRole(c.User, Root):
		return ErrDenied
	}
	return nil
}

// Read returns an error unless the caller may read the keys from key up to end. If end is empty, that is only
// key.
func (r *Rules) Read(c Caller, key, end []byte) error {
	return r.check(c, key, end, (*grants).readable)
}

// Readable returns the ranges of keys that the caller may read, sorted. Each has the first key and the key after the
// last one, which is empty if the range has no end.
func (r *Rules) Readable(c Caller) [][2]string { return r.ranges(c, (*grants).readable) }

// Writable is like Readable, for changing keys.
func (r *Rules) Writable(c Caller) [][2]string { return r.ranges(c, (*grants).writable) }

func (r *Rules) ranges(c Caller, of func(*grants) spans) (ranges [][2]string) {
	if r.Admin(c) == nil {
		return [][2]string{{}}
	}
	if r.users[c.User] == nil {
		return nil
	}
	for _, s := range of(r.userGrants(c.User)) {
		if s.open {
			s.end = ""
		}
		ranges = append(ranges, [2]string{s.key, s.end})
	}
	return ranges
}

// Write is like Read, for changing keys.
func (r *Rules) Write(c Caller, key, end []byte) error {
	return r.check(c, key, end, (*grants).writable)
}

func (r *Rules) check(c Caller, key, end []byte, of func(*grants) spans) error {
	switch {
	case !r.enabled:
		return nil
	case c.Revision == 0:
		return ErrUserEmpty
	case c.Revision < r.revision:
		return ErrOldRevision
	case r.users[c.User] == nil:
		return ErrDenied
	case r.HasRole(c.User, Root), of(r.userGrants(c.User)).cover(key, end):
		return nil
	}
	return ErrDenied
}

// Put returns an error unless the caller may execute a put. If the put has a lease, the caller must also be
// allowed to revoke that.
func (r *Rules) Put(c Caller, q *pb.PutRequest, keys LeaseKeys) error {
	err := r.Write(c, q.Key, nil)
	if err == nil && q.Lease != 0 {
		err = r.Lease(c, q.Lease, keys)
	}
	if err == nil && q.PrevKv {
		err = r.Read(c, q.Key, nil)
	}
	return err
}

// Delete returns an error unless the caller may execute a deletion.
func (r *Rules) Delete(c Caller, q *pb.DeleteRangeRequest) error {
	err := r.Write(c, q.Key, q.RangeEnd)
	if err == nil && q.PrevKv {
		err = r.Read(c, q.Key, q.RangeEnd)
	}
	return err
}

// Lease returns an error unless the caller may write all keys of a lease.
func (r *Rules) Lease(c Caller, lease int64, keys LeaseKeys) error {
	return r.checkKeys(c, lease, keys, (*grants).writable)
}

// ReadLease returns an error unless the caller may read all keys of a lease.
func (r *Rules) ReadLease(c Caller, lease int64, keys LeaseKeys) error {
	return r.checkKeys(c, lease, keys, (*grants).readable)
}

// checkKeys looks at one key of the lease in each permitted span, so its time does not depend on the number of keys.
func (r *Rules) checkKeys(c Caller, lease int64, keys LeaseKeys, of func(*grants) spans) error {
	if r.Admin(c) == nil { // also if authentication is disabled
		return nil
	}

	for key, ok := keys(lease, ""); ok; {
		if err := r.check(c, []byte(key), nil, of); err != nil {
			return err
		}
		permitted, _ := of(r.userGrants(c.User)).lastFrom(key)
		if permitted.open {
			break
		}
		key, ok = keys(lease, max(permitted.end, key+"\x00"))
	}
	return nil
}

// Txn returns an error unless the caller may read everything that a transaction compares, and execute all
// operations of both branches.
func (r *Rules) Txn(c Caller, q *pb.TxnRequest, keys LeaseKeys) error {
	if !r.enabled {
		return nil
	}
	for _, cmp := range q.Compare {
		if err := r.Read(c, cmp.Key, cmp.RangeEnd); err != nil {
			return err
		}
	}
	for _, ops := range [][]*pb.RequestOp{q.Success, q.Failure} {
		for _, op := range ops {
			if err := r.checkOp(c, op, keys); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Rules) checkOp(c Caller, op *pb.RequestOp, keys LeaseKeys) error {
	switch o := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		return r.Read(c, o.RequestRange.Key, o.RequestRange.RangeEnd)
	case *pb.RequestOp_RequestPut:
		return r.Put(c, o.RequestPut, keys)
	case *pb.RequestOp_RequestDeleteRange:
		return r.Delete(c, o.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return r.Txn(c, o.RequestTxn, keys)
	}
	return nil
}

// grants has the keys that the roles of a user permit to read and to write.
type grants struct{ read, write spans }

func (g *grants) readable() spans { return g.read }
func (g *grants) writable() spans { return g.write }

// spans are sorted, and neither overlap nor touch each other.
type spans []span

// span has the keys from key up to end, without end.
type span struct {
	key, end string
	open     bool // without an end
}

func openEnd(end []byte) bool { return len(end) == 1 && end[0] == 0 }

func newSpan(key, end []byte) span {
	switch {
	case openEnd(end):
		return span{key: string(key), open: true}
	case len(end) == 0:
		return span{key: string(key), end: string(key) + "\x00"}
	}
	return span{key: string(key), end: string(end)}
}

// userGrants returns what the roles of a user permit.
func (r *Rules) userGrants(user string) *grants { return r.mergedGrants(user, r.users[user].Roles) }

// mergedGrants returns what some roles permit together. It computes that once for each key of Rules.grants.
func (r *Rules) mergedGrants(who any, roles []string) *grants {
	if g, ok := r.grants.Load(who); ok {
		return g.(*grants)
	}
	g := new(grants)
	for _, name := range roles {
		role := r.roles[name]
		if role == nil {
			continue
		}
		for _, p := range role.Perms {
			s := newSpan(p.Key, p.End)
			if p.Type == authpb.Permission_READ || p.Type == authpb.Permission_READWRITE {
				g.read = append(g.read, s)
			}
			if p.Type == authpb.Permission_WRITE || p.Type == authpb.Permission_READWRITE {
				g.write = append(g.write, s)
			}
		}
	}
	g.read, g.write = g.read.merge(), g.write.merge()
	r.grants.Store(who, g)
	return g
}

func (s spans) merge() spans {
	slices.SortFunc(s, func(a, b span) int { return cmp.Compare(a.key, b.key) })
	var out spans
	for _, next := range s {
		if n := len(out); n > 0 && (out[n-1].open || next.key <= out[n-1].end) {
			last := &out[n-1]
			last.open = last.open || next.open
			last.end = max(last.end, next.end)
			continue
		}
		out = append(out, next)
	}
	return out
}

// lastFrom returns the last span that does not begin after key.
func (s spans) lastFrom(key string) (_ span, ok bool) {
	i, found := slices.BinarySearchFunc(s, key, func(sp span, key string) int { return cmp.Compare(sp.key, key) })
	if !found {
		i--
	}
	if i < 0 {
		return span{}, false
	}
	return s[i], true
}

// cover reports whether s has all keys from key up to end.
func (s spans) cover(key, end []byte) bool {
	want := newSpan(key, end)
	has, ok := s.lastFrom(want.key)
	if !ok {
		return false
	}
	// A range whose end is below its key is empty. As in etcd, the caller still needs its first key.
	return has.open || !want.open && want.key < has.end && want.end <= has.end
}
