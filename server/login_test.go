package server

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"limpet/login"
)

// enableAuth creates the user root with the password pw, and enables authentication.
func enableAuth(t *testing.T, m *member) {
	t.Helper()
	users := pb.NewAuthClient(m.conn)
	for _, err := range []error{
		errorOf(users.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "root", Password: "pw"})),
		errorOf(users.UserGrantRole(t.Context(), &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})),
		errorOf(users.AuthEnable(t.Context(), &pb.AuthEnableRequest{})),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestTokensDieWithTheProcess checks that a login token is invalid after a crash, even if the log still has
// the login. The member cannot know how long the token had been valid.
func TestTokensDieWithTheProcess(t *testing.T) { simulate(t, testTokensDieWithTheProcess) }

func testTokensDieWithTheProcess(t *testing.T) {
	cfg := newConfig(t)
	cfg.Login.Cost = login.MinCost
	m := start(t, cfg)
	m.put("key", "value")
	root := func(ctx context.Context, m *member) context.Context {
		resp, err := pb.NewAuthClient(m.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "pw"})
		if err != nil {
			t.Fatal(err)
		}
		return metadata.AppendToOutgoingContext(ctx, "token", resp.Token)
	}
	enableAuth(t, m)
	asRoot := root(t.Context(), m)
	get := func(ctx context.Context, m *member) codes.Code {
		_, err := m.kv.Range(ctx, &pb.RangeRequest{Key: []byte("key")})
		return status.Code(err)
	}
	if code := get(asRoot, m); code != codes.OK {
		t.Fatalf("with the token: got %v, want OK", code)
	}
	crashed := cfg
	crashed.DataDir = crashImage(t, cfg.DataDir)
	m.stop()
	again := start(t, crashed)
	if code := get(asRoot, again); code != codes.Unauthenticated {
		t.Errorf("with the token from before the crash: got %v, want %v", code, codes.Unauthenticated)
	}
	if code := get(root(t.Context(), again), again); code != codes.OK {
		t.Errorf("with a new token: got %v, want OK", code)
	}
}

// errorOf returns the error of a call and drops its result.
func errorOf[T any](_ T, err error) error { return err }
