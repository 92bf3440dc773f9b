//go:build linux

package flageffects

import (
	"fmt"
	"testing"
)

func TestDeleteAllKeys(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	m.put("a", "1")

	m.ask("del", "", "--prefix").wantFailure("all keys")
	wantEqual(t, "the keys without the flag", m.contents(), "a=1")
	m.ask("del", "", "--prefix", "--force").ok()
	wantEqual(t, "the keys", m.contents(), "")
}

func TestCompactWithoutAlarm(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	old := fmt.Sprint("--rev=", m.put("a", "1"))
	m.put("a", "2")

	m.ask("compact").wantFailure("NOSPACE")
	m.ask("get", "a", old).ok()
	m.ask("compact", "--force").ok()
	m.ask("get", "a", old).wantFailure("compacted")
}

func TestLocalRead(t *testing.T) {
	t.Parallel()
	members := startCluster(t, 2, plainPeers)
	m := members[0]
	m.put("a", "1")
	members[1].Kill()

	if r := run(t, "get", "a", m.endpoints(), "--timeout=1s"); r.Code == 0 {
		t.Errorf("without the flag, a member without a quorum answers: %s", r.Stdout)
	}
	m.ask("get", "a", "--local").ok()
}

func TestHistorySince(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	m.put("a", "old value")
	with := m.ask("history", "a", "--values", fmt.Sprint("--since=", m.put("a", "new value"))).ok()
	without := m.ask("history", "a", "--values").ok()

	wantOnlyWith(t, "old value", without, with)
	wantOnlyWith(t, "new value", with, "")
}

func TestUndeleteDryRun(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	m.put("a", "1")
	m.ask("del", "a").ok()

	m.ask("undelete", "a", "--dry-run").ok()
	wantEqual(t, "the keys after a dry run", m.contents(), "")
	m.ask("undelete", "a").ok()
	wantEqual(t, "the keys", m.contents(), "a=1")
}

func TestNamespaceOfObject(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	const key = "/registry/configmaps/shop/prices"
	before := fmt.Sprint(m.put("/registry/configmaps/default/prices", "the default one"))
	m.put(key, "in the shop")

	with := m.ask("history", "cm/prices", "--values", "--namespace=shop").ok()
	wantOnlyWith(t, "in the shop", with, m.ask("history", "cm/prices", "--values").ok())
	with = m.ask("diff", before, "now", "cm/prices", "--namespace=shop").ok()
	wantOnlyWith(t, key, with, m.ask("diff", before, "now", "cm/prices").ok())

	m.ask("del", key).ok()
	m.ask("undelete", "cm/prices").wantFailure("default/prices")
	m.ask("undelete", "cm/prices", "--namespace=shop").ok()
	m.ask("get", key).ok()
}

func TestRevertKeepsNewKeys(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	before := m.put("app/a", "1")
	m.put("app/a", "2")
	m.put("app/b", "3")

	m.ask("revert", "app/", "--prefix", "--yes", fmt.Sprint("--rev=", before), "--keep-new").ok()
	wantEqual(t, "the keys with the flag", m.contents(), "app/a=1 app/b=3")
	m.ask("revert", "app/", "--prefix", "--yes", fmt.Sprint("--rev=", before)).ok()
	wantEqual(t, "the keys without it", m.contents(), "app/a=1")
}

func TestRevertDeletesAll(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	before := fmt.Sprint("--rev=", m.put("other", "1"))
	m.put("app/a", "2")

	m.ask("revert", "app/", "--prefix", "--yes", before).wantFailure("--delete-all")
	wantEqual(t, "the keys without the flag", m.contents(), "app/a=2 other=1")
	m.ask("revert", "app/", "--prefix", "--yes", before, "--delete-all").ok()
	wantEqual(t, "the keys", m.contents(), "other=1")
}

func TestRevertOfAllKeys(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	before := fmt.Sprint("--rev=", m.put("a", "1"))
	m.put("a", "2")

	m.ask("revert", "", "--prefix", "--yes", before).wantFailure("--force")
	wantEqual(t, "the keys without the flag", m.contents(), "a=2")
	m.ask("revert", "", "--prefix", "--yes", before, "--force").ok()
	wantEqual(t, "the keys", m.contents(), "a=1")
}

func TestWearEndurance(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	with := m.ask("wear", "--output=json", "--endurance=7000000000").ok()
	wantOnlyWith(t, ": 7000000000,", with, m.ask("wear", "--output=json").ok())
}

func TestDoctorReport(t *testing.T) {
	t.Parallel()
	m := startMember(t)
	file := newPath(t)
	m.ask("doctor", "--report="+file) // the exit code depends on the machine

	type report struct{ Doctor struct{ Verdict string } }
	if decode[report](t, readFile(t, file)).Doctor.Verdict == "" {
		t.Errorf("the report has no verdict: %s", readFile(t, file))
	}
}
