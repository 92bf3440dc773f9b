package auth

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestEachPartOfARequestIsChecked has a user who may write from a up to d, and read from a up to b.
func TestEachPartOfARequestIsChecked(t *testing.T) {
	a, b, c := []byte("a"), []byte("b"), []byte("c")
	write := &authpb.Permission{PermType: authpb.WRITE, Key: a, RangeEnd: []byte("d")}
	r := rulesWithPermissions(t, perm("a", "b"), write)
	u := Caller{"u", r.Revision()}
	for name, check := range map[string]func(last, end []byte) error{
		"put with prev_kv": func(last, _ []byte) error {
			return r.Put(u, &pb.PutRequest{Key: last, PrevKv: true}, nil)
		},
		"keys of a lease": func(last, _ []byte) error { return r.ReadLease(u, 1, leaseOf("a", string(last))) },
		"delete with prev_kv": func(_, end []byte) error {
			return r.Delete(u, &pb.DeleteRangeRequest{Key: a, RangeEnd: end, PrevKv: true})
		},
		"compare": func(_, end []byte) error {
			return r.Txn(u, &pb.TxnRequest{Compare: []*pb.Compare{{Key: a, RangeEnd: end}}}, nil)
		},
		"range in a transaction": func(_, end []byte) error {
			get := &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: a, RangeEnd: end}}
			return r.Txn(u, &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: get}}}, nil)
		},
	} {
		if within, beyond := check(a, b), check(b, c); within != nil || !errors.Is(beyond, ErrDenied) {
			t.Errorf("%s: got %v within the permission, and %v beyond it", name, within, beyond)
		}
	}
}

func TestV2ChecksAllOfADirectory(t *testing.T) {
	r := rulesWithPermissions(t, perm("/a", "/a/m"))
	grant := &pb.AuthRoleGrantPermissionRequest{Name: Guest, Perm: perm("/a", "/a/m")}
	r = changeRules(t, r, &pb.AuthRoleAddRequest{Name: Guest}, grant)
	for _, c := range []Caller{{}, {"u", r.Revision()}} {
		part, all := r.V2(c, "/a/b", true, false), r.V2(c, "/a", true, false)
		if part != nil || !errors.Is(all, ErrDenied) {
			t.Errorf("user %q: got %v for /a/b, and %v for /a", c.User, part, all)
		}
	}
}

func TestV2EnableRaisesRevisionIfRootGetsItsRole(t *testing.T) {
	r := changeRules(t, NewRules(), &pb.AuthUserAddRequest{Name: Root}, &pb.AuthRoleAddRequest{Name: Guest})
	if got := changeRules(t, r, &V2Change{Enabled: &on}).Revision(); got <= r.Revision() {
		t.Errorf("got revision %d after %d", got, r.Revision())
	}
}

// leaseOf returns the LeaseKeys of a lease with keys in ascending order.
func leaseOf(keys ...string) LeaseKeys {
	return func(_ int64, from string) (string, bool) {
		i, _ := slices.BinarySearch(keys, from)
		if i == len(keys) {
			return "", false
		}
		return keys[i], true
	}
}

// TestALeaseNeedsOneLookForEachSpan has a user who may use the keys from a up to b, the key c, and those from e on.
func TestALeaseNeedsOneLookForEachSpan(t *testing.T) {
	r := rulesWithPermissions(t, perm("a", "b"), perm("c", ""), perm("e", "\x00"))
	u := Caller{"u", r.Revision()}
	permitted := []string{"c"}
	for i := range 1000 {
		permitted = append(permitted, fmt.Sprint("a", i), fmt.Sprint("e", i))
	}

	for other, want := range map[string]error{"a": nil, "0": ErrDenied, "b": ErrDenied, "c\x00": ErrDenied, "z": nil} {
		keys, looks := leaseOf(slices.Sorted(slices.Values(append(permitted, other)))...), 0
		err := r.ReadLease(u, 1, func(lease int64, from string) (string, bool) {
			looks++
			return keys(lease, from)
		})
		if !errors.Is(err, want) || looks > 3 {
			t.Errorf("with the key %q: got %v after %d looks, want %v after 3 at most", other, err, looks, want)
		}
	}
}
