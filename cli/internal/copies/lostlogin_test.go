package copies

import (
	"os"
	"testing"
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

func TestRestoreWithoutTheUsersStartsNothing(t *testing.T) {
	c := newCardWithLogin(t)
	out := c.mustRun("restore --yes latest")
	c.wantServiceLog("stop k3s", "stop kitchen")
	wantTexts(t, out, "auth enable", "systemctl start kitchen", "systemctl start k3s")

	c.mustRun("restore --yes latest") // now the member was open before
	c.wantServiceLog("start kitchen")
}

func TestSalvageWithoutTheUsersStartsNothing(t *testing.T) {
	c := newCardWithLogin(t)
	c.ruin()
	c.must(os.RemoveAll(c.place))
	c.answer("yes\nyes")

	out := c.mustRun("check --salvage")
	c.wantServiceLog("stop kitchen", "stop k3s")
	wantTexts(t, out, "auth enable", "systemctl start kitchen")
}
