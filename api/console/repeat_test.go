package console_test

import (
	"net/http"
	"net/http/cookiejar"
	"strings"
	"sync"
	"testing"

	"limpet/test/testbed/membertest"
	"limpet/test/testbed/sim"
)

// tab returns another tab of the same browser, with the same page.
func (v *visitor) tab() *visitor {
	other := *v
	return &other
}

// withoutCookies returns a tab with the same page, as if no answer had arrived since the page was opened.
func (v *visitor) withoutCookies() *visitor {
	other := v.tab()
	jar, _ := cookiejar.New(nil)
	other.client = &http.Client{Jar: jar, Transport: v.client.Transport}
	return other
}

func TestRepeatedChangeIsMadeOnce(t *testing.T) { sim.Run(t, testRepeatedChangeIsMadeOnce) }

func testRepeatedChangeIsMadeOnce(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	v := visit(t, m)
	// repeat sends the form twice at the same time, and then once more.
	repeat := func(path, want string) {
		t.Helper()
		tabs := []*visitor{v.tab(), v.tab()}
		var clicks sync.WaitGroup
		for _, tab := range tabs {
			clicks.Go(func() { tab.submit(path, "step", "apply") })
		}
		clicks.Wait()

		for _, tab := range append(tabs, v.submit(path, "step", "apply")) {
			tab.want(200, want)
		}
	}

	v.open("/ui/edit").submit("/ui/edit", "key", "k", "value", "one")
	repeat("/ui/edit", "Saved as revision 2")
	v.click("Edit").submit("/ui/edit", "value", "")
	repeat("/ui/edit", "Saved as revision 3")
	v.click("Delete")
	repeat("/ui/delete", "deleted in revision 4")
	v.click("Undelete")
	repeat("/ui/restore", "Saved as revision 5")

	v.click("Edit").submit("/ui/edit", "value", "mine").tab().submit("/ui/edit", "step", "apply")
	m.Put("k", "theirs")
	v.submit("/ui/edit", "step", "apply").want(200, "Saved as revision 6", "an earlier version")
	m.WantValue("k", "theirs")

	v.open("/ui/edit?key=k").submit("/ui/edit", "value", "")
	v.tab().open("/ui/delete?key=k").submit("/ui/delete", "step", "apply")
	v.submit("/ui/edit", "step", "apply").want(409, "deleted in the meantime")

	m.Put("lock", "first")
	v.open("/ui/delete?key=lock").tab().submit("/ui/delete", "step", "apply")
	m.Put("lock", "second")
	v.submit("/ui/delete", "step", "apply").want(409)
	m.WantValue("lock", "second")
}

func TestOlderTabLogsOut(t *testing.T) { sim.Run(t, testOlderTabLogsOut) }

func testOlderTabLogsOut(t *testing.T, network *sim.Network) {
	cfg := membertest.Config(t, network)
	m := membertest.Start(t, cfg)
	m.Put("k", "v")
	m.EnableAuth()
	v := visit(t, m)
	logIn := func() *visitor {
		return v.open("/ui/login").submit("/ui/login", "user", "root", "password", "pw").want(200, "Log out")
	}

	older := logIn().open("/ui/delete?key=k").tab()
	logIn()
	older.tab().submit("/ui/delete", "step", "apply").want(403, "earlier login", "!has ended")
	older.tab().submit("/ui/logout").want(200, "Log in")
	if strings.Contains(v.open("/ui/").page, "Log out") {
		t.Error("the newer login has not ended")
	}

	m.Stop()
	membertest.Start(t, cfg)
	logIn()
	foreign := older.tab()
	foreign.header = http.Header{"Origin": {"http://other.example"}}
	foreign.submit("/ui/logout").want(403)
	v.open("/ui/").want(200, "Log out")
	older.submit("/ui/logout").want(200, "Log in")
	v.open("/ui/").want(200, "Log in")
}

func TestRepeatedLoginSucceeds(t *testing.T) {
	p := startOwnPort(t, "127.0.0.1")
	p.AddUser("ann")
	p.EnableAuth()
	for _, kind := range []string{"code", "password"} {
		v, stranger := p.visit("https", "127.0.0.1"), p.visit("https", "127.0.0.1")
		form := []string{"user", "ann", "password", "pw"}
		if kind == "code" {
			form = []string{"code", p.access().Code}
		}

		v.open("/ui/wear").tab().submit("/ui/login", form...).want(200, "Disk wear")
		v.tab().submit("/ui/login", form...).want(200, "Disk wear")
		v.withoutCookies().submit("/ui/login", form...).want(200, "Disk wear")
		if kind == "code" {
			stranger.open("/ui/").submit("/ui/login", form...).want(403, "already used")
		}
	}
}
