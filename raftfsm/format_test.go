package raftfsm

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"limpet/internal/testbed/sim"
	"limpet/raftfsm/internal/entry"
	"limpet/testtime"
	"limpet/txn"
)

// TestRollingUpgradeOfTheFormat checks that a newer format is written only when all members can
// read it, while they are upgraded one by one.
func TestRollingUpgradeOfTheFormat(t *testing.T) {
	t.Parallel()
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		var newer sync.Map // IDs of the members that were upgraded
		old := func(cfg *Config) {
			cfg.Format = 1
			if _, ok := newer.Load(cfg.MemberID); ok {
				cfg.Format = 2
			}
		}
		c := newCluster(t, network, 3, old)
		report := func(p *peerMember) {
			t.Helper()
			if _, err := p.Propose(t.Context(), &txn.Member{ID: p.id, Name: fmt.Sprint("m", p.id), Format: p.cfg.Format}); err != nil {
				t.Fatal(err)
			}
		}
		first := &txn.Found{Cluster: 7, Members: []*txn.Member{{ID: 1}, {ID: 2}, {ID: 3}}}
		if _, err := c.leader().Propose(t.Context(), first); err != nil {
			t.Fatal(err)
		}
		for id := uint64(1); id <= 3; id++ {
			report(c.members[id])
		}
		newest := func(p *peerMember) byte {
			t.Helper()
			p.put("k", "v")
			last, err := p.logs.LastIndex()
			l := new(raft.Log)
			if err = errors.Join(err, p.logs.GetLog(last, l)); err != nil {
				t.Fatal(err)
			}
			return l.Data[0]
		}
		for id := uint64(1); id <= 3; id++ {
			if got := newest(c.leader()); got != 1 {
				t.Errorf("with %d members upgraded, entries have format %d, want 1", id-1, got)
			}
			p := c.members[id]
			p.halt()
			newer.Store(id, true)
			c.leader().put("k", "while it was away")
			p.start()
			p.awaitReady()
			report(p)
		}
		leader := c.leader()
		testtime.Until(t, "the leader to know of the last report", func() bool { return leader.Membership().Format() == 2 })
		if got := newest(leader); got != 2 {
			t.Errorf("with all members upgraded, entries have format %d, want 2", got)
		}
		for _, p := range c.members {
			testtime.Until(t, "everybody to have applied it", func() bool { return p.store.Rev() == leader.store.Rev() })
			if p.hash() != leader.hash() {
				t.Errorf("member %d has another hash", p.id)
			}
		}
	})
}

// TestKindsOfCommands pins the numbers and formats that are on disk.
func TestKindsOfCommands(t *testing.T) {
	const want = `1 PutRequest, 2 DeleteRangeRequest, 3 TxnRequest, 4 CompactionRequest, 5 LeaseGrantRequest,
		6 LeaseRevokeRequest, 7 AlarmRequest, 8 Member, 9 Found, 10 MemberAdd, 11 MemberRemove, 12 MemberUpdate,
		13 MemberPromote, 14 MemberRelease, 16 Login, 17 AuthEnableRequest, 18 AuthDisableRequest,
		19 AuthUserAddRequest, 20 AuthUserDeleteRequest, 21 AuthUserChangePasswordRequest, 22 AuthUserGrantRoleRequest,
		23 AuthUserRevokeRoleRequest, 24 AuthRoleAddRequest, 25 AuthRoleDeleteRequest,
		26 AuthRoleGrantPermissionRequest, 27 AuthRoleRevokePermissionRequest, 28 RotationStep, 29 Request/6,
		30 Expire/6, 31 V2Change/6, 32 Backup/12`
	const lastReleased = 32
	var got []string
	for kind := range byte(math.MaxUint8) {
		cmd, _ := txn.Decode(kind, []byte(`{"member":{}}`)) // the type is right even with an error
		switch format := txn.Format(cmd); {
		case cmd == nil:
		case kind <= lastReleased:
			name := reflect.TypeOf(cmd).Elem().Name()
			got = append(got, strings.TrimSuffix(fmt.Sprintf("%d %s/%d", kind, name, format), "/0"))
		case format <= entry.ChecksumsFormat, format > entry.NewestFormat, format%2 != 0:
			t.Errorf("%T has format %d, want an even one that no release reads, up to entry.NewestFormat", cmd, format)
		}
	}
	if all := strings.Join(got, ", "); all != strings.Join(strings.Fields(want), " ") {
		t.Errorf("got %s\nwant %s", all, want)
	}
}
