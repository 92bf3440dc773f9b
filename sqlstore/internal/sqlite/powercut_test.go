package sqlite

import (
	"testing"

	"limpet/internal/point/pointtest"
	_ "limpet/internal/point/sqlitetest"
	"limpet/internal/testbed/sim"
)

func TestPowerCutAfterFirstCommitToNewWAL(t *testing.T) {
	dir := sim.TempDir(t)
	must(t, open(t, dir+"/db", false).Close())
	disk := pointtest.Watch(t, dir)
	c := open(t, dir+"/db", true)
	must(t, c.Exec(put(1, 3, 'a')))
	if got, want := content(t, open(t, disk.Cut()+"/db", false)), content(t, c); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
