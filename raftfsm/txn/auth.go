package txn

import (
	"fmt"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/raftfsm/auth"
	"limpet/raftfsm/v2tree"
	"limpet/sqlstore"
)

// Rules returns the present users, roles and permissions.
func (st *State) Rules() *auth.Rules { return st.rules }

// permit returns an error unless the caller may execute a command. It runs before any change (etcd's auth
// applier).
func (st *State) permit(c auth.Caller, cmd Command) error {
	return Permit(st.rules, c, cmd, st.kv.View().Store())
}

// Permit returns an error unless the caller may execute a command. Commands without a rule here or in kinds were
// checked by the API, or come from the cluster itself.
func Permit(rules *auth.Rules, c auth.Caller, cmd Command, store *sqlstore.Store) error {
	if !rules.Enabled() {
		return nil
	}
	keys := store.FirstLeaseKey
	switch q := cmd.(type) {
	case *pb.PutRequest:
		return rules.Put(c, q, keys)
	case *pb.DeleteRangeRequest:
		return rules.Delete(c, q)
	case *pb.TxnRequest:
		return rules.Txn(c, q, keys)
	case *pb.LeaseRevokeRequest:
		return rules.Lease(c, q.ID, keys)
	case *v2tree.Request:
		return rules.V2(c, q.Key(), q.Recursive, true)
	}
	if rowOf(cmd).needsRoot {
		return rules.Admin(c)
	}
	return nil
}

// issueToken gives a simple token to a user. The API has checked the password with the rules of the caller's
// revision, so they must not have changed since.
func (st *State) issueToken(login Command, c auth.Caller, at Moment) (any, error) {
	u := st.rules.User(c.User)
	switch {
	case !st.rules.Enabled():
		return nil, auth.ErrNotEnabled
	case c.Revision != st.rules.Revision():
		return nil, auth.ErrOldRevision
	case u == nil || u.NoPassword:
		return nil, auth.ErrFailed
	}
	token := login.(*Login).Digest + "." + strconv.FormatUint(at.Index, 10)
	st.effects.Tokens = append(st.effects.Tokens, auth.TokenChange{Token: token, User: c.User})
	return &pb.AuthenticateResponse{Header: st.header(), Token: token}, nil
}

func (st *State) applyRules(cmd Command) (any, error) {
	next, err := st.rules.Change(cmd)
	if err != nil {
		return nil, err
	}
	for _, r := range next.Records(st.rules) {
		if r.Data == nil {
			st.kv.DeleteRecord(r.Kind, r.Name)
		} else {
			st.kv.SetRecord(r.Kind, r.Name, r.Data)
		}
	}
	st.effects.Rules = st.effects.Rules || next != st.rules
	change := RulesChange{Before: st.rules, After: next}
	st.rules = next
	if v2, ok := cmd.(*auth.V2Change); ok {
		st.revokeTokens(v2, change)
		return &change, nil
	}
	return st.rulesResponse(cmd), nil
}

// RulesChange is the response to an auth.V2Change.
type RulesChange struct{ Before, After *auth.Rules }

// revokeTokens revokes tokens that are no longer valid after a change by etcd's v2 API.
func (st *State) revokeTokens(v2 *auth.V2Change, c RulesChange) {
	switch {
	case v2.User != nil && v2.User.HashedPassword != "" && c.Before.User(v2.User.Name) != nil:
		st.effects.Tokens = append(st.effects.Tokens, auth.TokenChange{User: v2.User.Name})
	case c.Before.Enabled() && !c.After.Enabled():
		st.effects.Tokens = append(st.effects.Tokens, auth.TokenChange{})
	}
}

// rulesResponse returns etcd's response to a change of the rules, and revokes tokens of users that were
// deleted or have another password.
func (st *State) rulesResponse(cmd Command) any {
	h := st.header()
	void := func(user string) { st.effects.Tokens = append(st.effects.Tokens, auth.TokenChange{User: user}) }
	switch c := cmd.(type) {
	case *pb.AuthEnableRequest:
		return &pb.AuthEnableResponse{Header: h}
	case *pb.AuthDisableRequest:
		void("")
		return &pb.AuthDisableResponse{Header: h}
	case *pb.AuthUserAddRequest:
		return &pb.AuthUserAddResponse{Header: h}
	case *pb.AuthUserDeleteRequest:
		void(c.Name)
		return &pb.AuthUserDeleteResponse{Header: h}
	case *pb.AuthUserChangePasswordRequest:
		void(c.Name)
		return &pb.AuthUserChangePasswordResponse{Header: h}
	case *pb.AuthUserGrantRoleRequest:
		return &pb.AuthUserGrantRoleResponse{Header: h}
	case *pb.AuthUserRevokeRoleRequest:
		return &pb.AuthUserRevokeRoleResponse{Header: h}
	case *pb.AuthRoleAddRequest:
		return &pb.AuthRoleAddResponse{Header: h}
	case *pb.AuthRoleDeleteRequest:
		return &pb.AuthRoleDeleteResponse{Header: h}
	case *pb.AuthRoleGrantPermissionRequest:
		return &pb.AuthRoleGrantPermissionResponse{Header: h}
	case *pb.AuthRoleRevokePermissionRequest:
		return &pb.AuthRoleRevokePermissionResponse{Header: h}
	}
	panic(fmt.Sprintf("txn: command %T has an encoding but no meaning", cmd))
}
