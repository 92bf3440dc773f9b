package server

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/api/ops"
	"limpet/login"
	"limpet/wear"
)

func TestWearOfAllLayers(t *testing.T) {
	m := start(t, newConfig(t))
	m.put("k", "v")
	keeper, release, err := m.newSnapshotKeeper()
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if err := errors.Join(m.store.Defragment(t.Context()), keeper.Once(t.Context())); err != nil {
		t.Fatal(err)
	}
	for _, l := range m.wear.Report(nil).Layers {
		if l.BytesPerDay <= 0 {
			t.Errorf("got %+v, want some bytes", l)
		}
	}
}

// TestWearRights checks that a user sees only the prefixes that it may read entirely, and the metrics only fixed ones.
func TestWearRights(t *testing.T) {
	cfg := newConfig(t)
	cfg.Login.Cost = login.MinCost
	m := start(t, cfg)
	all := []string{"/registry/leases/hidden/", "hidden/", "open/"}
	for _, prefix := range all {
		m.put(prefix+"1", "v")
	}
	ctx, users := t.Context(), pb.NewAuthClient(m.conn)
	grant := func(key, end string) error {
		return errorOf(users.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "reader", Perm: &authpb.Permission{Key: []byte(key), RangeEnd: []byte(end)}}))
	}
	if err := errors.Join(
		errorOf(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "ann", Password: "pw"})),
		errorOf(users.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "reader"})),
		grant("open/", "open0"), grant("hidden/", "hidden/5"),
		errorOf(users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "ann", Role: "reader"})),
	); err != nil {
		t.Fatal(err)
	}
	enableAuth(t, m)
	for user, want := range map[string][]string{"ann": {"open/"}, "root": all} {
		resp, err := users.Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: "pw"})
		if err != nil {
			t.Fatal(err)
		}
		_, body := m.getHistoryPage(ops.WearPath, nil, resp.Token)
		var r wear.Report
		if err := json.Unmarshal([]byte(body), &r); err != nil {
			t.Fatalf("%s: %v", body, err)
		}
		var got []string
		for _, p := range r.Prefixes {
			if len(p.Prefix) > 0 {
				got = append(got, string(p.Prefix))
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", user, got, want)
		}
	}
	for _, token := range []string{"", "nonsense"} {
		if status, body := m.getHistoryPage(ops.WearPath, nil, token); status != http.StatusUnauthorized {
			t.Errorf("token %q: got %d, %s, want 401", token, status, body)
		}
	}
	const want = `limpet_wear_prefix_writes_total{prefix="/registry/leases/"} 1` + "\n"
	if _, got := httpGet(t, cfg.ListenClientURLs[0]+"/metrics"); !strings.Contains(got, want) || strings.Contains(got, "hidden") {
		t.Errorf("want %s and no part of a key in the metrics:\n%s", want, got)
	}
}
