package site

import (
	"strings"
	"testing"
)

// TestWritesAcrossTwoRestores restores a as b, which gets the work, and then b as c.
func TestWritesAcrossTwoRestores(t *testing.T) {
	newCluster := func(id ID, origin Origin, revision int64) *Cluster {
		return &Cluster{ID: id, State: State{Origin: origin}, HasLeader: true, Revision: revision}
	}
	a := newCluster(0xa, Origin{}, 103)
	b := newCluster(0xb, Origin{From: 0xa, FromRevision: 100, FirstRevision: 1000}, 1500)
	c := newCluster(0xc, Origin{From: 0xb, FromRevision: 1500, FirstRevision: 2000, Earlier: "a"}, 2000)
	besideB := newCluster(0xd, Origin{From: 0xa, FromRevision: 100, FirstRevision: 3000}, 3007)
	unrelated := newCluster(0xe, Origin{}, 10)

	for _, row := range []struct {
		of, beside *Cluster
		want       string
	}{
		{a, b, "3 writes"}, {b, a, "500 writes"}, {b, c, "0 writes"}, {c, b, "0 writes"},
		{b, besideB, "500 writes"}, {unrelated, a, "9 writes"}, {unrelated, c, "9 writes"},
		{c, a, "an unknown number"}, {a, c, "an unknown number"}, {c, besideB, "an unknown number"},
	} {
		if got := row.of.writesText(row.beside); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s beside %s: got %s, want %s", row.of.ID, row.beside.ID, got, row.want)
		}
	}
}
