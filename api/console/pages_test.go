package console_test

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"limpet/test/testbed/membertest"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

// visitor uses the console as a browser without JavaScript does.
type visitor struct {
	t      *testing.T
	base   string
	client *http.Client
	header http.Header // of all requests; it may have Host

	resp *http.Response // the newest one
	page string
}

func visit(t *testing.T, m *membertest.Member) *visitor {
	jar, _ := cookiejar.New(nil)
	client := &http.Client{Jar: jar, Transport: m.HTTP.Transport}
	return &visitor{t: t, base: m.URL(""), header: http.Header{}, client: client}
}

func (v *visitor) do(method, path string, form url.Values) *visitor {
	v.t.Helper()
	req, err := http.NewRequestWithContext(v.t.Context(), method, v.base+path, strings.NewReader(form.Encode()))
	if err != nil {
		v.t.Fatal(err)
	}
	req.Header, req.Host = v.header.Clone(), v.header.Get("Host")
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if v.resp, err = v.client.Do(req); err != nil {
		v.t.Fatal(err)
	}
	defer func() { _ = v.resp.Body.Close() }()
	page, _ := io.ReadAll(v.resp.Body)
	v.page = string(page)
	return v
}

func (v *visitor) open(path string) *visitor { v.t.Helper(); return v.do(http.MethodGet, path, nil) }

// find returns the first group of each match in the page.
func (v *visitor) find(pattern string) (out []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(v.page, -1) {
		out = append(out, html.UnescapeString(m[1]))
	}
	return out
}

func (v *visitor) click(text string) *visitor {
	v.t.Helper()
	links := v.find(`href="([^"]*)"[^>]*>` + regexp.QuoteMeta(text) + `<`)
	if len(links) == 0 {
		v.t.Fatalf("no link %q in:\n%s", text, v.page)
	}
	return v.open(links[0])
}

// submit sends the inputs of the page, with some names and values changed.
func (v *visitor) submit(path string, pairs ...string) *visitor {
	v.t.Helper()
	form := url.Values{}
	for _, m := range regexp.MustCompile(`<input[^>]* name="(\w+)" value="([^"]*)"`).FindAllStringSubmatch(v.page, -1) {
		form.Set(m[1], html.UnescapeString(m[2]))
	}
	for pair := range slices.Chunk(pairs, 2) {
		form.Set(pair[0], pair[1])
	}
	return v.do(http.MethodPost, path, form)
}

// want checks the status and the page. A text that begins with ! must not be in it.
func (v *visitor) want(status int, texts ...string) *visitor {
	v.t.Helper()
	ok := v.resp.StatusCode == status
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		ok = ok && strings.Contains(html.UnescapeString(v.page), text) != absent
	}
	if !ok {
		v.t.Fatalf("%s: want status %d with %q, got %d:\n%.6000s", v.resp.Request.URL, status, texts, v.resp.StatusCode, v.page)
	}
	return v
}

const entryNames = `class="entry[^>]*>([^<]*)<`

func TestConsoleListsEveryKeyOnce(t *testing.T) { sim.Run(t, testConsoleListsEveryKeyOnce) }

func testConsoleListsEveryKeyOnce(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	long := "/d/k096" + strings.Repeat("l", 100_000) // the first key of the second page
	keys := []string{"/", "//", "/d", "/d/", "/d//x", "/d/a/b/c", "/d/\xff/\xff", "\xff\xff", "\x00", `a\x41`, "sp ", "<b>&?#+%", long, long + "2"}
	for i := range 130 {
		keys = append(keys, fmt.Sprintf("/d/k%03d", i))
	}
	for _, key := range keys {
		m.Put(key, key)
	}
	v := visit(t, m)
	var found []string
	for pages := []string{"/ui/keys"}; len(pages) > 0; pages = pages[1:] {
		v.open(pages[0]).want(200)
		pages = append(pages, v.find(`(?:class="entry folder"|rel="next") href="([^"]*)"`)...)
		for _, link := range v.find(`class="entry" href="([^"]*)"`) {
			found = append(found, v.open(link).want(200).click("Download").page)
		}
	}
	slices.Sort(keys)
	if slices.Sort(found); !slices.Equal(found, keys) {
		t.Errorf("got %.20q, want %.20q", found, keys)
	}
	if got := v.open("/ui/keys?prefix=/d/k12").find(entryNames); len(got) != 10 || got[0] != "k120" {
		t.Errorf("search: got %q, want k120 to k129", got)
	}
}

func TestConsoleChangesKeys(t *testing.T) { sim.Run(t, testConsoleChangesKeys) }

func testConsoleChangesKeys(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	v := visit(t, m)
	v.open("/ui/keys").click("New key").submit("/ui/edit", "key", "k", "value", "one\r\ntwo").want(200, "Create this key?", "+ two")
	v.submit("/ui/edit", "step", "apply").want(200, "Saved as revision 2")
	m.WantValue("k", "one\ntwo")

	v.click("Edit").submit("/ui/edit", "value", "0g", "encoding", "hex").want(400, "two hex digits", "0g</textarea>")
	v.submit("/ui/edit", "value", "mine").want(200, "- one", "+ mine")
	m.Put("k", "theirs")
	v.submit("/ui/edit", "step", "apply").want(409, "in the meantime", "- theirs")
	m.WantValue("k", "theirs")
	v.submit("/ui/edit", "step", "apply").want(200, "Saved")

	v.open("/ui/delete?key=k&base=4&step=apply").want(200, "Delete this key?")
	m.WantValue("k", "mine")
	v.submit("/ui/delete", "step", "apply").want(200, "was deleted")
	v.open("/ui/deleted").click("k").click("Undelete").submit("/ui/restore", "step", "apply").want(200, "Saved")
	m.WantValue("k", "mine")

	v.open("/ui/history?key=k&rev=3").want(200, "- two", "+ theirs").click("Restore this version").submit("/ui/restore", "step", "apply")
	m.WantValue("k", "theirs")
	if _, err := m.KV.Compact(t.Context(), &pb.CompactionRequest{Revision: m.Put("other", "")}); err != nil {
		t.Fatal(err)
	}
	m.Put("json", `{"a":1}`)
	v.open("/ui/edit?key=json").submit("/ui/edit", "value", `{"a":1,}`).want(200, "the new one is not")
	v.open("/ui/restore?key=k&rev=2").want(410, "compaction")
	v.open("/ui/history?key=k&rev=7").want(200, "has removed the version before")
}

func TestConsoleLosesNoEdit(t *testing.T) { sim.Run(t, testConsoleLosesNoEdit) }

func testConsoleLosesNoEdit(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	long := strings.Repeat("a", 9000)
	m.Put("k", long+"OLD")
	v := visit(t, m).open("/ui/edit?key=k")
	form := v.resp.Request.URL.RequestURI()
	v.submit("/ui/edit", "value", long+"NEW").want(200, "OLD</del>", "NEW</ins>")
	m.Put("k", "theirs")
	v.open(form).submit("/ui/edit", "value", "after going back").want(409, "in the meantime")
	v.submit("/ui/edit", "token", "of an earlier process").want(403, "after going back</textarea>")
	v.open("/ui/edit").submit("/ui/edit", "key", "k").want(409, "exists already").submit("/ui/edit", "step", "back").want(200, "New key", "!readonly")
	if _, err := m.KV.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("k")}); err != nil {
		t.Fatal(err)
	}
	v.open(form).submit("/ui/edit").want(409, "without a lease")
}

func TestConsoleKeepsALease(t *testing.T) { sim.Run(t, testConsoleKeepsALease) }

func testConsoleKeepsALease(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	_, err := pb.NewLeaseClient(m.Conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 7, TTL: 3600})
	membertest.Must(t, err)
	_, err = m.KV.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Lease: 7})
	membertest.Must(t, err)
	visit(t, m).open("/ui/edit?key=k").submit("/ui/edit", "value", "new", "step", "apply").want(200, "Saved", "left of 1h")
}

func TestConsoleProtectsKubernetes(t *testing.T) { sim.Run(t, testConsoleProtectsKubernetes) }

func testConsoleProtectsKubernetes(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	const secret = `{"apiVersion":"v1","kind":"Secret",` +
		`"metadata":{"name":"prefix","uid":"1","annotations":{"applied":"TOPSECRET"}},"data":{"pin":"TOPSECRET%d"}}`
	v := visit(t, m)
	for key, value := range map[string]string{"/other/prefix": secret, "/registry/secrets/a/b": "k8s\x00TOPSECRET%d"} {
		m.Put(key, fmt.Sprintf(value, 1))
		rev := fmt.Sprint(m.Put(key, fmt.Sprintf(value, 2)))
		for _, page := range []string{"key?", "key?format=text&", "key?format=hex&", "key?format=json&managed=1&", "key?download=1&", "history?"} {
			v.open("/ui/"+page+"key="+key).want(200, "are hidden", "!TOPSE", "!54 4f 50")
		}
		v.open("/ui/key?download=manifest&key="+key).want(200, "are hidden", "!TOPSE")
		token := v.submit("/ui/key?format=text&key="+key).want(200, "TOPSECRET2").find(`name="token" value="(\w+)"`)[0]
		for _, action := range []string{"edit", "delete", "restore"} {
			v.submit("/ui/"+action, "token", token, "key", key, "step", "apply", "base", rev)
			v.want(403, "kubectl", "!TOPSE")
		}
	}
}

func TestConsoleRefusesOtherSites(t *testing.T) { sim.Run(t, testConsoleRefusesOtherSites) }

func testConsoleRefusesOtherSites(t *testing.T, network *sim.Network) {
	cfg := membertest.Config(t, network)
	cfg.UIHosts = []string{"Board.example"}
	m := membertest.Start(t, cfg)
	m.Put("k", "private")
	for header, status := range map[string]int{
		"Sec-Fetch-Site: cross-site": 403, "Sec-Fetch-Site: same-site": 403, "Origin: http://other.example": 403, "Origin: null": 403,
		"Referer: http://127.0.0.1:1/": 403, "Host: rebound.example": 421, "Host: localhost.other.example": 421,
	} {
		v := visit(t, m).open("/ui/delete?key=k")
		name, value, _ := strings.Cut(header, ": ")
		v.header.Set(name, value)
		v.submit("/ui/delete", "step", "apply").want(status).open("/ui/key?key=k").want(status, "!private", `!name="token"`)
	}
	v := visit(t, m).open("/ui/delete?key=k").submit("/ui/delete", "step", "apply", "token", "").want(403, "Nothing was changed")
	m.WantValue("k", "private")
	v.header = http.Header{"Sec-Fetch-Site": {"same-origin"}, "Referer": {"https://proxy.example/ui/"}}
	v.open("/ui/edit?key=k").want(403, "read-only")
	v.header.Set("Host", "board.example.:80")
	if h := v.open("/ui/").want(200).resp.Header; h.Get("Access-Control-Allow-Origin") != "" || !strings.Contains(h.Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("got %v, want a content policy and no CORS", h)
	}
}

func TestConsoleFlags(t *testing.T) { sim.Run(t, testConsoleFlags) }

func testConsoleFlags(t *testing.T, network *sim.Network) {
	cfg := membertest.Config(t, network)
	cfg.ListenClientURLs = []string{strings.Replace(cfg.ListenClientURLs[0], "127.0.0.1", "0.0.0.0", 1)}
	m := membertest.Start(t, cfg)
	m.Put("k", "v")
	visit(t, m).open("/ui/key?key=k").want(200, "--ui-writable").submit("/ui/delete", "key", "k", "base", "2", "step",
		"apply").want(403, "read-only")
	visit(t, m).open("/ui/keys").want(200, "!New key", "!may read are shown").open("/ui/edit").want(400)
	m.Stop()
	cfg.UIWritable = true
	m = membertest.Start(t, cfg)
	visit(t, m).open("/ui/delete?key=k").submit("/ui/delete", "step", "apply").want(200, "was deleted")
	m.Stop()
	cfg.UI = false
	visit(t, membertest.Start(t, cfg)).open("/ui/").want(404).open("/ui/static/console.js").want(404)
}

func TestConsoleUsers(t *testing.T) { sim.Run(t, testConsoleUsers) }

func testConsoleUsers(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	for _, key := range []string{"/app/own/a", "/app/own/b", "/app/shared", "/app/forbidden", "/forbidden/x", "/forbidden/gone"} {
		m.Put(key, "value")
	}
	_, err := m.KV.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("/forbidden/gone")})
	membertest.Must(t, err)
	own := membertest.Permit(authpb.READWRITE, "/app/own/", "/app/own0")
	m.AddUser("ann", own, membertest.Permit(authpb.READ, "/app/shared", ""))
	m.EnableAuth()
	v, lists := visit(t, m), []string{"", "wear", "keys?prefix=/app/", "deleted", "watch", "events?after=1", "keys"}
	for _, page := range lists {
		v.open("/ui/"+page).want(200, "Log in")
	}
	visit(t, m).open("/ui/login").submit("/ui/key?key=/app/shared").want(403, "login has ended")
	v.submit("/ui/login", "user", "ann", "password", "wrong").want(403).submit("/ui/login", "password", "pw").want(200, "3 keys")
	for _, page := range lists {
		v.open("/ui/"+page).want(200, "!Log in", "!forbidden")
	}
	for _, page := range []string{"key", "history", "edit", "delete", "restore"} {
		v.open("/ui/"+page+"?key=/app/forbidden").want(403, "may not read")
	}
	v.open("/ui/key?key="+url.QueryEscape(fmt.Sprint(`/\x#`, 5<<22))).want(404, "!forbidden") // as a link to a long key
	v.open("/ui/keys").want(200, "New key", "may read are shown")
	v.open("/ui/delete?key=/app/shared").want(403, "not change")
	v.open("/ui/delete?key=/app/own/a").submit("/ui/delete", "step", "apply").want(200, "was deleted")

	session := v.client.Jar.Cookies(v.resp.Request.URL)[0]
	other := visit(t, m)
	other.header = http.Header{"Cookie": {session.String()}, "Authorization": {session.Value}}
	other.open("/limpet/v1/history?key=/app/shared").want(401).open("/ui/").want(200, "Log out")
	v.submit("/ui/logout").submit("/ui/login", "user", "ann", "password", "pw", "next", "//other.example/ui/../..").want(200, "Members")
	other.open("/ui/").want(200, "Log in")

	change := &pb.AuthUserChangePasswordRequest{Name: "ann", Password: "new"}
	_, err = pb.NewAuthClient(m.Conn).UserChangePassword(m.As("root"), change)
	membertest.Must(t, err)
	v.open("/ui/").want(200, "Log in")
}

func TestConsoleWatch(t *testing.T) { sim.Run(t, testConsoleWatch) }

func testConsoleWatch(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	m.Put("/w/before", "")
	v := visit(t, m).open("/ui/watch?prefix=/w/").want(200, "before")
	m.Put("/elsewhere", "")
	m.Put("/w/after", "")
	v.nextEvents().want(200, ">after<", "!>before<", "!elsewhere")

	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		time.Sleep(time.Second)
		m.Put("/elsewhere", "")
		time.Sleep(5 * time.Second)
		m.Put("/w/awaited", "")
	})
	v.nextEvents().want(200, ">awaited<", "!>after<")
	v.open("/ui/watch?before=x").want(400)
}

func TestWearPageNeedsAnEnduranceForOtherDisks(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		v := visit(t, membertest.Start(t, membertest.Config(t, network)))
		v.open("/ui/wear").want(200, `!id="life"`, "Bytes a day")
		v.open("/ui/wear?endurance=1.5").want(200, `id="life"`)
	})
}

func TestConsoleShowsBackupAndAlarms(t *testing.T) { sim.Run(t, testConsoleShowsBackupAndAlarms) }

func testConsoleShowsBackupAndAlarms(t *testing.T, network *sim.Network) {
	cfg := membertest.Config(t, network)
	cfg.Backup.Place = t.TempDir()
	m := membertest.Start(t, cfg)
	v := visit(t, m)
	testtime.Until(t, "the backup to be shown", func() bool { return strings.Contains(v.open("/ui").page, "up to date") })
	v.want(200, cfg.Backup.Place, "!not work", "Up to date", "one more failure stops writes", "started")
	v.want(200, "It reaches back to <time", "It is not encrypted.")
	m.RaiseNoSpace()
	v.open("/ui/").want(200, "<title>✕ Does not work", "cluster does not work", "alarm disarm")
	v.open("/ui/edit").submit("/ui/edit", "key", "k", "value", "my text", "step", "apply").want(409, "space exceeded", "my text</textarea>")
}

func TestConsoleSearch(t *testing.T) { sim.Run(t, testConsoleSearch) }

func testConsoleSearch(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	for i := range 130 {
		m.Put(fmt.Sprintf("/pods/%03d/PiHole-%d", i, i), "")
		m.Put(fmt.Sprintf("/pods/%03d/other", i), "")
	}
	for _, key := range []string{"/secret/pihole", "/gone/pihole", "/gone/other", "/ÄRGER", "/\xff", "/\xfe"} {
		m.Put(key, "")
	}
	_, err := m.KV.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("/gone/"), RangeEnd: []byte("/gone0")})
	membertest.Must(t, err)
	v := visit(t, m)
	found := v.open("/ui/keys?find=piHOLE").want(200, "!other").find(entryNames)
	found = append(found, v.click("Next page").want(200, "!Next page", "!other").find(entryNames)...)
	if len(slices.Compact(found)) != 131 || found[0] != "/pods/000/PiHole-0" || found[130] != "/secret/pihole" {
		t.Errorf("got %q, want 130 pods and a secret", found)
	}
	v.click("Deleted").want(200, "/gone/pihole", "!other").click("Watch").want(200, "/gone/pihole", "!other")
	v.open("/ui/keys?find=ärger").want(200, "1 key contains").open(`/ui/keys?find=\xff`).want(200, "1 key contains")
	v.open("/ui/keys?prefix=/pods/&find=secret").want(200, "No key")
	v.click("Search all keys").want(200, "/secret/pihole")

	m.AddUser("ann", membertest.Permit(authpb.READ, "/pods/00", "/pods/01"))
	m.EnableAuth()
	v.open("/ui/").submit("/ui/login", "user", "ann", "password", "pw")
	v.open("/ui/keys?find=pihole").want(200, "10 keys contain", "!secret")
}

func TestConsoleShowsBytesOfFolders(t *testing.T) { sim.Run(t, testConsoleShowsBytesOfFolders) }

func testConsoleShowsBytesOfFolders(t *testing.T, network *sim.Network) {
	cfg := membertest.Config(t, network)
	m := membertest.Start(t, cfg)
	m.Put("/few/a", "replaced")
	m.Put("/few/a", "12345")
	m.Put("/one/a", "123")
	for batch := range 64 {
		var puts pb.TxnRequest
		for i := range 128 {
			put := &pb.PutRequest{Key: fmt.Append(nil, "/many/", batch, "/", i), Value: []byte("1234")}
			puts.Success = append(puts.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		membertest.Must(t, membertest.ErrorOf(m.KV.Txn(t.Context(), &puts)))
	}
	m.Stop() // so that the sizes come from the disk
	m = membertest.Start(t, cfg)
	m.Put("/few/b/c", "67")
	v := visit(t, m).open("/ui/keys").want(200, ">1 key<", ">8,192 keys<")
	got, want := v.find(`<td class="number">([^<]*)<`), []string{"7 B", "about 32 KiB", "3 B"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestConsoleWatchHidesLeases(t *testing.T) { sim.Run(t, testConsoleWatchHidesLeases) }

func testConsoleWatchHidesLeases(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	v := visit(t, m).open("/ui/watch").want(200, "!Leases")
	m.Put("/registry/pods/shop/crab", "")
	for range 60 {
		m.Put("/registry/leases/kube-node-lease/board1", "")
	}
	v.nextEvents().want(200, "crab", "!board1")
	v.open("/ui/watch").want(200, "crab", "!kube-node-lease").click("Show Leases").want(200, "kube-node-lease")
	m.Put("/registry/masterleases/10.0.0.1", "")
	v.nextEvents().want(200, "masterleases")
	v.open("/ui/watch?prefix=/registry/leases/").want(200, "kube-node-lease")
}

func TestChartsHaveEachMember(t *testing.T) { sim.Run(t, testChartsHaveEachMember) }

func testChartsHaveEachMember(t *testing.T, network *sim.Network) {
	cfgs := membertest.Founders(t, network, 3)
	cfgs[2].UI = false // it gives no points, like an earlier release
	members := membertest.StartAll(t, cfgs...)
	time.Sleep(15 * time.Second)
	members[1].Put("k", "v")
	time.Sleep(20 * time.Second)
	v := visit(t, members[0]).open("/ui/").want(200, "slow at 500 ms")
	latency := v.find(`(?s)Write latency(.*?)</figure>`)[0]
	for i, wantsLine := range []bool{true, true, false} {
		if strings.Contains(latency, `data-member="`+cfgs[i].Name+`"`) != wantsLine {
			t.Errorf("%s should have a line: %v; got %s", cfgs[i].Name, wantsLine, latency)
		}
	}
	if !regexp.MustCompile(`"` + cfgs[1].Name + `" data-readings="[^"]*s\|–"`).MatchString(latency) {
		t.Errorf("want the time of the put in the last point but one, got %s", latency)
	}
	refresh := v.find(`data-live="([^"]*)"`)[0]
	v.open(refresh).want(200, "data-unchanged", "!data-readings")
	time.Sleep(10 * time.Second)
	v.open(refresh).want(200, "data-readings")
}

func TestConsoleBringsObjectsBack(t *testing.T) { sim.Run(t, testConsoleBringsObjectsBack) }

func testConsoleBringsObjectsBack(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	const key, odd = "/registry/example.com/whelks/shop/common", `/registry/x/a";$(b)`
	const object = `{"apiVersion":"example.com/v1","kind":"Whelk","metadata":{"name":"common","uid":"1"},"status":{}}`
	m.Put(key, object)
	m.Put(odd, object)
	v := visit(t, m)
	for key, file := range map[string]string{key: "common.yaml", odd: "object.yaml"} {
		page := "/ui/key?key=" + url.QueryEscape(key)
		v.open(page).want(200, "!limpet revert").click("Download bytes").want(200, object)
		v.open(page).click("Download for kubectl").want(200, "kind: Whelk", "!uid", "!status")
		if got := v.resp.Header.Get("Content-Disposition"); got != `attachment; filename="`+file+`"` {
			t.Errorf("got %s, want %s", got, file)
		}
	}
	all := &pb.DeleteRangeRequest{Key: []byte("/"), RangeEnd: []byte("0")}
	membertest.Must(t, membertest.ErrorOf(m.KV.DeleteRange(t.Context(), all)))
	v.open("/ui/deleted").want(200, "limpet revert").click(key)
	v.want(200, "sudo limpet revert "+key+"<")
	v.open("/ui/key?key="+url.QueryEscape(odd)).want(200, "was deleted", "!limpet revert /")
}

// TestTokenOfAReaderChangesNothing has a remote reader, who makes a local browser send the token of a form.
func TestTokenOfAReaderChangesNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		m := membertest.Start(t, membertest.Config(t, network))
		m.Put("k", "v")
		v := visit(t, m)
		v.header.Set("X-Forwarded-For", "10.0.0.2")
		v.open("/ui/key?key=k").want(200, "read-only")
		v.header.Del("X-Forwarded-For")
		v.submit("/ui/delete", "key", "k", "base", "2", "step", "apply").want(403)
		m.WantValue("k", "v")
	})
}

func TestConsoleSearchIgnoresComposition(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		m := membertest.Start(t, membertest.Config(t, network))
		spellings := []string{"caf\u00e9s", "cafe\u0301s", "CAF\u00c9S", "CAFE\u0301S"}
		for _, key := range append(spellings, "cafes") {
			m.Put(key, "")
		}
		for _, text := range spellings {
			visit(t, m).open("/ui/keys?find="+url.QueryEscape(text)).want(200, "4 keys contain")
		}
		visit(t, m).open("/ui/keys?find=cafe").want(200, "5 keys contain")
	})
}

func TestConsoleOffersOnlyEditsThatWork(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		m := membertest.Start(t, membertest.Config(t, network))
		m.Put("k", strings.Repeat("a", 64<<10))
		v := visit(t, m).open("/ui/key?key=k").want(200, "!etcdctl put").click("Edit").want(200)

		m.Put("k", strings.Repeat("a", 200<<10))
		for _, route := range []string{"history", "key"} {
			v.open("/ui/"+route+"?key=k").want(200, "!>Edit<", "up to 64\u00a0KiB", "etcdctl put")
		}
		v.click("Delete").submit("/ui/delete", "step", "apply").want(200, "!etcdctl put")
		v.click("Undelete").submit("/ui/restore", "step", "apply").want(200, "Saved")
		v.open("/ui/key?key=k&rev=4").want(200, "was deleted", "!>Edit<")
	})
}

func TestConsoleEditsJSONOfApplications(t *testing.T) { sim.Run(t, testConsoleEditsJSONOfApplications) }

func testConsoleEditsJSONOfApplications(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	object := func(fields string) string { return `{"apiVersion":"example.com/v1","kind":"Whelk",` + fields + `}` }
	stored := object(`"metadata":{"name":"common","uid":"1"}`)
	v := visit(t, m)

	for key, value := range map[string]string{
		"/app/nested/common": object(`"metadata":{"name":"common"},"owner":{"uid":"1"}`),
		"/app/copy/common":   object(`"metadata":{"name":"common","uid":"1","resourceVersion":"7"}`),
		"/app/settings":      stored,
	} {
		m.Put(key, value)
		v.open("/ui/key?key="+key).want(200, "!read-only").click("Edit")
		v.submit("/ui/edit", "value", value+" ", "step", "apply").want(200, "Saved")
	}

	const key = "/other-prefix/example.com/whelks/common"
	m.Put(key, stored)
	v.open("/ui/edit?key="+key).want(403, "kubectl")
}

func TestReviewShowsWhiteSpace(t *testing.T) { sim.Run(t, testReviewShowsWhiteSpace) }

func testReviewShowsWhiteSpace(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	for _, c := range []struct{ before, after, want string }{
		{"a", "a ", `- a|+ a\x20`},
		{"a", "a\n", `- a|+ a\x0a`},
		{"a\n", "b", `- a\x0a|+ b`},
		{"a\n", "a\n\n", `+ `},
		{"a b", "a\tb", `- a b|+ a\x09b`},
		{"a b", "a\u00a0b", `- a b|+ a\xc2\xa0b`},
		{"a\n", "a\r\n", `- a|+ a\x0d`},
		{"a\r\nb\r\n", "a\r\nb\n", `- b\x0d|+ b`},
		{"a\r\nb\r\n", "a\r\nc\r\n", `- b|+ c`},
		{`{"a":1}`, `{"a": 1}`, `- {"a":1}|+ {"a": 1}`},
		{`{"a":1}`, "{\"a\":1}\n", `- {"a":1}|+ {"a":1}\x0a`},
	} {
		m.Put("k", c.before)
		v := visit(t, m).open("/ui/edit?key=k")
		v.submit("/ui/edit", "value", fmt.Sprintf("%x", c.after), "encoding", "hex").want(200)
		if got := strings.Join(v.find(`<(?:ins|del)>([^<]*)<`), "|"); got != c.want {
			t.Errorf("%q to %q: got %q, want %q", c.before, c.after, got, c.want)
		}
	}
}

func TestConsoleSaysWhatAUserMayNotRead(t *testing.T) { sim.Run(t, testConsoleSaysWhatAUserMayNotRead) }

func testConsoleSaysWhatAUserMayNotRead(t *testing.T, network *sim.Network) {
	m := membertest.Start(t, membertest.Config(t, network))
	m.Put("/other/a", "")
	m.AddUser("ann", membertest.Permit(authpb.READWRITE, "/own/", "/own0"),
		membertest.Permit(authpb.READ, "/read/", "/read0"), membertest.Permit(authpb.WRITE, "/write/", "/write0"))
	m.EnableAuth()
	v := visit(t, m).open("/ui/").submit("/ui/login", "user", "ann", "password", "pw")

	for _, route := range []string{"/ui/keys", "/ui/deleted", "/ui/watch"} {
		v.open(route+"?prefix=/other/").want(403, "ann may not read", "!New key")
		v.open(route+"?prefix=/write/").want(403, "ann may not read", "!New key")
		v.open(route+"?prefix=/read/").want(200, "!New key")
		v.open(route+"?prefix=/own/").want(200, "New key")
	}
	for _, page := range []string{"keys", "keys?prefix=/o", "keys?find=other", "deleted"} {
		v.open("/ui/"+page).want(200, "that ann may read.", "!There are no keys", "!No key", "New key")
	}
	v.open("/ui/keys?prefix=/own/").want(200, "No key begins with")
}
