package console_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/test/testbed/membertest"
	"limpet/test/testbed/sim"
)

// nextEvents asks for the changes after those of the page, as console.js does.
func (v *visitor) nextEvents() *visitor {
	v.t.Helper()
	return v.open(v.find(`data-next="([^"]*)"`)[0])
}

// allChanges returns the keys of the page and of all older pages.
func (v *visitor) allChanges() (keys []string) {
	v.t.Helper()
	for {
		rows := v.want(200).find(entryNames)
		if len(rows) > 100 {
			v.t.Fatalf("a page has %d rows", len(rows))
		}
		keys = append(keys, rows...)

		older := v.find(`rel="next" href="([^"]*)">`)
		if len(older) == 0 {
			return keys
		}
		v.open(older[0]).want(200, "!data-next")
	}
}

// putAll puts the keys in one revision.
func putAll(t *testing.T, m *membertest.Member, keys ...string) {
	t.Helper()
	var puts pb.TxnRequest
	for _, key := range keys {
		put := &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}
		puts.Success = append(puts.Success, &pb.RequestOp{Request: put})
	}
	membertest.Must(t, membertest.ErrorOf(m.KV.Txn(t.Context(), &puts)))
}

func TestWatchReachesEveryChange(t *testing.T) { sim.Run(t, testWatchReachesEveryChange) }

func testWatchReachesEveryChange(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	m.Put("/w/secret", "")
	live := visit(t, m).open("/ui/watch?prefix=/w/")

	var names, keys []string
	for i := range 128 {
		names = append(names, fmt.Sprintf("%c/%03d", "ba"[i%2], i))
		keys = append(keys, "/w/"+names[i])
	}
	putAll(t, m, keys...)
	for range 30 {
		m.Put("/w/a/often", "")
		names = append(names, "a/often")
	}
	deletion := &pb.DeleteRangeRequest{Key: []byte("/w/a"), RangeEnd: []byte("/w/c")}
	membertest.Must(t, membertest.ErrorOf(m.KV.DeleteRange(t.Context(), deletion)))
	names = append(names, slices.Compact(slices.Sorted(slices.Values(names)))...)
	slices.Reverse(names)

	check := func(name string, v *visitor, want []string) {
		t.Helper()
		if got := v.allChanges(); !slices.Equal(got, want) {
			t.Errorf("%s: got %d changes %q, want %d: %q", name, len(got), got, len(want), want)
		}
	}
	check("a live page", live.nextEvents(), append(names, "secret"))
	check("a new page", visit(t, m).open("/ui/watch?prefix=/w/"), append(names, "secret"))

	m.AddUser("ann", membertest.Permit(authpb.READ, "/w/a/", "/w/a0"), membertest.Permit(authpb.READ, "/w/b/", "/w/b0"))
	m.EnableAuth()
	ann := visit(t, m).open("/ui/watch?prefix=/w/").submit("/ui/login", "user", "ann", "password", "pw")
	check("a user with two ranges", ann, names)
}

func TestWatchAfterAPause(t *testing.T) { sim.Run(t, testWatchAfterAPause) }

func testWatchAfterAPause(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	m.Put("/quiet/first", "")
	v := visit(t, m).open("/ui/watch?prefix=/quiet/")
	m.Put("/quiet/second", "")
	for range 5100 {
		m.Put("/busy", "")
	}
	v.nextEvents().want(200, ">second<", "!>first<", "!data-replace")

	m.Put("/quiet/first", "compacted")
	rev := m.Put("/quiet/first", "kept")
	membertest.Must(t, membertest.ErrorOf(m.KV.Compact(t.Context(), &pb.CompactionRequest{Revision: rev})))
	v.nextEvents().want(200, "data-replace", fmt.Sprint("compacted up to revision ", rev))
	if got := strings.Join(v.find(entryNames), " "); got != "first second" {
		t.Errorf("got %q, want the versions that the compaction has kept", got)
	}
}

func TestWatchFollowsTheLeader(t *testing.T) { sim.Run(t, testWatchFollowsTheLeader) }

func testWatchFollowsTheLeader(t *testing.T, network *sim.Network) {
	cfgs := membertest.Founders(t, network, 3)
	members := membertest.StartAll(t, cfgs...)
	members[0].Put("k", "v")
	v := visit(t, members[0]).open("/ui/watch").want(200, "!No leader")

	members[1].Stop()
	members[2].Stop()
	v.nextEvents().want(200, "No leader answers", "<title>! No leader")
	v.nextEvents().want(200, "No leader answers")

	membertest.Start(t, cfgs[1])
	v.nextEvents().want(200, "!No leader", "<title>Watch")
}
