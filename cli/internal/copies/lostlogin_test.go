package copies

import (
	"os"
	"path/filepath"
	"testing"

	"limpet/internal/member/authmark"
	"limpet/server/datadir"
)

// newCardWithLogin has authentication on, and a snapshot from before its first user.
func newCardWithLogin(t *testing.T) *card {
	c := newCard(t)
	c.configure("berlin")
	at, stop := c.start()
	c.mustRun("snapshot save --endpoints " + at + " --place DATA/snapshots")
	client := connectTo(t, at)
	_, err := client.UserAdd(t.Context(), "root", "secret")
	c.must(err)
	_, err = client.UserGrantRole(t.Context(), "root", "root")
	c.must(err)
	_, err = client.AuthEnable(t.Context())
	c.must(err)
	stop()
	c.install()
	return c
}

// dropMark makes the member one that only an earlier release has run.
func (c *card) dropMark() { c.must(os.Remove(filepath.Join(c.dataDir(), authmark.FileName))) }

func TestRestoreWithoutTheUsersKeepsTheMark(t *testing.T) {
	for name, prepare := range map[string]func(*card){
		"whole database":      func(*card) {},
		"unreadable database": (*card).ruin,
		"earlier release":     (*card).dropMark,
		"only in the log": func(c *card) {
			c.dropMark()
			c.write("lib/kitchen/"+datadir.DatabaseFile, "unreadable")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCardWithLogin(t)
			prepare(c)
			for range 2 {
				c.mustRun("restore --yes latest")
				c.wantServiceLog("stop k3s", "stop kitchen", "start kitchen", "start k3s")
				id, err := datadir.ReadIdentity(c.dataDir())
				c.must(err)
				if mark := authmark.Read(c.dataDir()); !mark.WasOnOutside(id.ClusterID) {
					t.Fatalf("got the mark %+v in cluster %s, want one that holds clients back", mark, id.ClusterID)
				}
			}

			c.dropMark()
			c.mustRun("restore --yes latest")
			if mark := authmark.Read(c.dataDir()); mark.State == authmark.On {
				t.Errorf("got the mark %+v after the owner has deleted it", mark)
			}
		})
	}
}

func TestSalvageWithoutTheUsers(t *testing.T) {
	salvage := func(c *card) string {
		c.ruin()
		c.must(os.RemoveAll(c.place))
		c.answer("yes\nyes")
		return c.mustRun("check --salvage")
	}

	t.Run("authentication was on", func(t *testing.T) {
		c := newCardWithLogin(t)
		wantTexts(t, salvage(c), "turned ON", datadir.RootPasswordFile)
		c.wantServiceLog("stop kitchen", "stop k3s", "start kitchen", "start k3s")
	})

	t.Run("authentication was never on", func(t *testing.T) {
		c := newCard(t)
		c.configure("berlin")
		c.backUp("a", "written")
		c.install()
		salvage(c)
		c.wantServiceLog("stop kitchen", "stop k3s", "start kitchen", "start k3s")
	})
}
