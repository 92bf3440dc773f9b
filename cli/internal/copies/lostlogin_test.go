package copies

import (
	"os"
	"testing"
)

func TestRestoreWithoutTheUsersStartsNothing(t *testing.T) {
	c := newCard(t)
	c.configure("berlin")
	at, stop := c.start()
	c.mustRun("snapshot save --endpoints " + at + " ROOT/open.db")
	client := connectTo(t, at)
	_, err := client.UserAdd(t.Context(), "root", "secret")
	c.must(err)
	_, err = client.UserGrantRole(t.Context(), "root", "root")
	c.must(err)
	_, err = client.AuthEnable(t.Context())
	c.must(err)
	stop()
	c.install()

	out := c.mustRun("restore --yes ROOT/open.db")
	c.wantServiceLog("stop k3s", "stop kitchen")
	wantTexts(t, out, "auth enable", "systemctl start kitchen", "systemctl start k3s")

	c.mustRun("restore --yes ROOT/open.db") // now the member was open before
	c.wantServiceLog("start kitchen")
}

func TestSalvageWithoutTheUsersStartsNothing(t *testing.T) {
	c, _ := newRuinedCard(t)
	c.must(os.RemoveAll(c.place))
	c.install()
	c.answer("yes\nyes")

	out := c.mustRun("check --salvage")
	c.wantServiceLog("stop kitchen", "stop k3s")
	wantTexts(t, out, "auth enable", "systemctl start kitchen")
}
