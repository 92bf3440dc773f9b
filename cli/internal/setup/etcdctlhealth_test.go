package setup

import (
	"strings"
	"testing"

	"limpet/cluster"
)

func TestLacksOwnEndpoint(t *testing.T) {
	own := cluster.MemberReport{ID: "1", ClientURLs: []string{"http://localhost:2379"}}
	for _, c := range []struct {
		role, client, peer string
		want               bool
	}{
		{"voter", "http://localhost:2379", "https://127.0.0.1:3380", true},
		{"voter", "http://127.0.0.1:2379", "https://192.0.2.2:2380", true},
		{"voter", "http://127.0.0.1:3379", "https://127.0.0.1:3380", false},
		{"voter", "http://192.0.2.2:2379", "https://192.0.2.2:2380", false},
		{"witness", "", "https://192.0.2.2:2390", true},
		{"not started", "", "https://192.0.2.2:2380", false},
	} {
		m := cluster.MemberReport{ID: "2", Role: c.role}
		m.ClientURLs, m.PeerURLs = strings.Fields(c.client), strings.Fields(c.peer)
		r := &cluster.Report{Member: own.ID, Members: []cluster.MemberReport{own, m}}
		if got := lacksOwnEndpoint(r, m); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
