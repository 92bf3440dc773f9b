package server

import (
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/cluster"
	"limpet/internal/testbed/kubeleasetest"
	"limpet/sqlstore"
)

func TestParseHold(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"": cluster.AnyHold, "auto": cluster.AnyHold, "off": 0, "0": 0, "0.45s": 450 * time.Millisecond,
	} {
		if got, err := (&Config{HoldRenewals: text}).parseHold(); got != want || err != nil {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"on", "900", "901ms", "-1ns"} {
		cfg := DefaultConfig()
		cfg.HoldRenewals = text
		if cfg.check() == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestRenewalsAreHeldAfterARepair(t *testing.T) { simulate(t, testRenewalsAreHeldAfterARepair) }

func testRenewalsAreHeldAfterARepair(t *testing.T) {
	cfg := newConfig(t)
	cfg.HoldRenewals = "900ms"
	m := start(t, cfg)
	m.noteDamage(&sqlstore.Damage{Err: errors.New("a bad page")})
	time.Sleep(time.Minute)
	rev := m.put("lease", string(kubeleasetest.Value("a", 15, 0)))
	put := &pb.PutRequest{Key: []byte("lease"), Value: kubeleasetest.Value("a", 15, 1)}
	renewal := &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: put.Key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: rev},
		}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
	}
	if got := m.node.HoldTime(renewal); got != 900*time.Millisecond {
		t.Errorf("a renewal may be held for %v, want 900ms", got)
	}
}
