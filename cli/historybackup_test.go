package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/cli/cmdline"
	"limpet/server/settings"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

// pastMember is a member whose history the commands read.
type pastMember struct {
	*testing.T
	at     string
	stop   func()
	client *clientv3.Client
}

// startPastMember starts a member that ships to place, unless that is empty.
func startPastMember(t *testing.T, dir, place, publicKey string) *pastMember {
	m := &pastMember{T: t}
	m.at, m.stop = runMember(t, dir, func(c *settings.Config) {
		c.Backup.Place, c.Backup.PublicKey, c.Backup.Interval = place, publicKey, c.Heartbeat
	})
	m.client = connectTo(t, m.at)
	if place != "" {
		m.awaitShipped() // otherwise the first base may contain the test's first writes
	}
	return m
}

// write makes a revision of each word: KEY=VALUE puts, and KEY deletes. It returns the last one.
func (m *pastMember) write(words string) (rev int64) {
	m.Helper()
	for word := range strings.FieldsSeq(words) {
		op := clientv3.OpDelete(word)
		if key, value, isPut := strings.Cut(word, "="); isPut {
			op = clientv3.OpPut(key, value)
		}
		resp, err := m.client.Txn(m.Context()).Then(op).Commit()
		if err != nil {
			m.Fatal(err)
		}
		rev = resp.Header.Revision
	}
	return rev
}

func (m *pastMember) currentRevision() int64 {
	resp, err := m.client.Get(m.Context(), "any")
	if err != nil {
		m.Fatal(err)
	}
	return resp.Header.Revision
}

func (m *pastMember) awaitShipped() {
	reaches := regexp.MustCompile(fmt.Sprintf(`restores +revisions \d+ to %d,`, m.currentRevision()))
	testtime.Until(m.T, "the backup", func() bool {
		out, _ := limpet("backup", "status", "--endpoints", m.at)
		return strings.Contains(out, "up to date") && reaches.MatchString(out)
	})
}

func (m *pastMember) compact(rev int64) {
	m.Helper()
	if _, err := m.client.Compact(m.Context(), rev, clientv3.WithCompactPhysical()); err != nil {
		m.Fatal(err)
	}
}

// want runs a command. Its output, its notes and then its error must match a pattern, in which … is any text.
func (m *pastMember) want(line, pattern string) {
	m.Helper()
	var out, notes strings.Builder
	app := NewApp("v1", &out)
	app.ErrWriter = &notes
	err := cmdline.Execute(app, append(strings.Fields("limpet "+line), "--endpoints", m.at))
	got := out.String() + notes.String()
	if strings.HasPrefix(line, "history") { // only revision and kind
		row := regexp.MustCompile(`(?m)^REVISION.*\n|^(\d+) .*?( create| put| delete) .*\n`)
		got = row.ReplaceAllString(got, "$1$2,")
	}
	if err != nil {
		got += "error: " + err.Error()
	}
	if !regexp.MustCompile("(?s)^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), "…", ".*") + "$").MatchString(got) {
		m.Errorf("limpet %s:\n got %q\nwant %q", line, got, pattern)
	}
}

const readsBackup = "limpet: reading the backup of cluster …\n"

func TestCommandsReadBackup(t *testing.T) {
	cleanEnv(t)
	place, shown := sim.TempDir(t), mustRun(t, "backup", "key")
	m := startPastMember(t, sim.TempDir(t), place, regexp.MustCompile(`age1\w+`).FindString(shown))
	m.write("a=1 b=1 a=2 gone=1 gone=2 gone a=3 b b=2 a=4") // revisions 2 to 11
	m.awaitShipped()
	m.compact(9)

	m.want("get a --rev 2", readsBackup+"error: revision 2 is compacted…give its recovery key with --recovery-key-file")
	m.want("history a", ",8 put,11 put,…give its recovery key…")
	t.Setenv("LIMPET_RECOVERY_KEY", shown)
	m.want("get a --rev 2", "1\n"+readsBackup)
	m.want("get a --rev 9", "3\n")
	m.want("get g --prefix --rev 6", "gone\n2\n"+readsBackup)
	m.want("get gone --rev 7", readsBackup+"error: gone does not exist at revision 7…")
	m.want("get a --rev 99", "error: revision 99 does not exist yet; the newest is 11")
	m.want("get a --at 3d", readsBackup+"error: history does not go back…This backup has:…revisions 1 to 11…")
	m.want("diff 3 6", "~ a  1 → 1 bytes\n+ gone  1 bytes\n1 added, 0 removed, 1 changed…"+readsBackup)
	m.want("diff 6 now gone", "- gone  1 bytes\n0 added, 1 removed, 0 changed from revision 6 to 11\n"+readsBackup)

	m.want("history a", ",2 create,4 put,8 put,11 put,"+readsBackup)
	m.want("history a --limit 3", ",4 put,8 put,11 put,"+readsBackup+"limpet: this shows only…")
	m.want("history b", ",3 create,9 delete,10 create,"+readsBackup)
	m.want("history gone", ",5 create,6 put,7 delete,"+readsBackup)
	m.want("history never", readsBackup+"error: never has not changed…")
	m.want("history a --since 9", ",11 put,")
	m.want("history a --since 3", ",4 put,8 put,11 put,"+readsBackup)
	m.want("history a --since 1h", ",2 create,4 put,8 put,11 put,"+readsBackup)

	m.want("undelete gone", "restored gone at revision 12, to its value from revision 6 (1 byte)\n"+readsBackup)
	m.want("undelete b --force --dry-run", "this would restore b to its value from revision 3 (1 byte)\n"+readsBackup)
	m.awaitShipped()
	m.stop()
	m.want("get gone --from "+place, "2\n"+readsBackup+"limpet: the backup ends with revision 12 of …")
	m.want("diff 2 now --from "+place, "error: nothing listens at …")
	m.want("history gone --limit 0 --from "+place, ",5 create,6 put,7 delete,12 create,"+readsBackup)
}

// TestHistoryJoinsAtEachFloor checks that no change is missing or double, wherever the member's history begins.
func TestHistoryJoinsAtEachFloor(t *testing.T) {
	testtime.Long(t)
	cleanEnv(t)
	m := startPastMember(t, sim.TempDir(t), sim.TempDir(t), "")
	last := m.write("k1=1 k2=1 k1=22 k3=1 k2 k1 k1=333 k2=1 k3=22 k3")
	m.awaitShipped()
	before := map[string]string{}
	for floor := int64(1); floor <= last; floor++ {
		for _, words := range []string{"k1 --limit 0", "k2 --limit 2", "k --prefix --limit 0", "k --prefix"} {
			got := mustRun(t, strings.Fields("history -o json --values --endpoints "+m.at+" "+words)...)
			if floor == 1 {
				before[words] = got
			}
			// With a limit, the size before the first change may be unknown.
			if got != before[words] && strings.Replace(before[words], `,"size_before_bytes":1`, "", 1) != got {
				t.Errorf("history %s at floor %d:\n%s\nwant\n%s", words, floor, got, before[words])
			}
		}
		if floor < last {
			m.compact(floor + 1)
		}
	}
}

func TestBackupWithHole(t *testing.T) {
	cleanEnv(t)
	dir, place := sim.TempDir(t), sim.TempDir(t)
	m := startPastMember(t, dir, place, "")
	m.write("a=1 a a=2 b=1") // revisions 2 to 5
	m.awaitShipped()
	m.stop()

	m = startPastMember(t, dir, "", "")
	m.compact(m.write("a=3 a b=2 c=1")) // 6 to 9
	m.want("get a --rev 6", "…error: revision 6 is compacted; history begins with revision 9…")
	m.stop()

	m = startPastMember(t, dir, place, "")
	const hole = "the backup lacks the changes in revisions 6 to 8"
	m.want("get a --rev 4", "2\n"+readsBackup)
	m.want("get a --rev 6", readsBackup+"error: …does not have revision 6…revisions 1 to 5…revisions 9 to 9…")
	m.want("history a", ",4 create,"+readsBackup+"limpet: "+hole+"\n")
	m.want("undelete a", readsBackup+"error: …"+hole+"; give --rev 4 for the last value in the backup")

	bases, _ := filepath.Glob(place + "/*/*/*_base_*")
	for _, base := range bases {
		if err := os.Truncate(base, 1); err != nil {
			t.Fatal(err)
		}
	}
	m.want("get a --rev 4", readsBackup+"error: revision 4 is compacted…is damaged…")
}

// TestBackupWithMissingObject loses the object with revision 3 of 4.
func TestBackupWithMissingObject(t *testing.T) {
	cleanEnv(t)
	place := sim.TempDir(t)
	m := startPastMember(t, sim.TempDir(t), place, "")
	for _, word := range []string{"a=2", "a=3", "a=4"} {
		m.write(word)
		m.awaitShipped()
	}
	m.stop()
	lost, _ := filepath.Glob(place + "/*/*/*_changes_*")
	if err := os.Remove(lost[len(lost)-2]); err != nil {
		t.Fatal(err)
	}

	const namesGap = "limpet: reading the backup of cluster …is missing (see limpet backup verify)\n"
	m.want("get a --place "+place, namesGap+"error: the backup is complete only up to revision 2 of 4…")
	m.want("get a --rev 2 --place "+place, "2\n"+namesGap)
	m.want("history a --place "+place, ",2 create,"+namesGap+"…")

	folders, _ := filepath.Glob(place + "/cluster-*")
	m = startPastMember(t, sim.TempDir(t), "", "")
	from := " --place " + place + " --cluster " + filepath.Base(folders[0])
	m.want("revert --prefix a --rev 2 --dry-run"+from, "…create 1 key…")
}

// TestBackupOfAnotherCluster checks that revisions of another cluster are only used on request.
func TestBackupOfAnotherCluster(t *testing.T) {
	cleanEnv(t)
	place := sim.TempDir(t)
	old := startPastMember(t, sim.TempDir(t), place, "")
	old.write("a=old b=same gone=1 gone")
	old.awaitShipped()
	old.stop()
	folders, _ := filepath.Glob(place + "/cluster-*")
	from := " --from " + place

	m := startPastMember(t, sim.TempDir(t), "", "")
	m.write("a=new b=same")
	m.want("get a --rev 2"+from, "old\n"+readsBackup)
	m.want("undelete gone"+from, "error: …has no backup of this member's history…--cluster…")
	m.want("diff 3 now"+from, "error: …has no backup of this member's history…")
	from += " --cluster " + filepath.Base(folders[0])
	m.want("diff 3 now"+from, "~ a  3 → 3 bytes\n0 added, 0 removed, 1 changed…")
	m.want("undelete gone"+from, "restored gone at revision 4…")
}

// TestBackupOfOlderCopy runs a member on an older copy of its data directory. Its cluster ID is that of the backup,
// but its revisions are others.
func TestBackupOfOlderCopy(t *testing.T) {
	cleanEnv(t)
	dir, copied, place := sim.TempDir(t), sim.TempDir(t), sim.TempDir(t)
	m := startPastMember(t, dir, "", "")
	m.write("a=1")
	m.stop()
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	m = startPastMember(t, dir, place, "")
	m.write("a=2 a=3")
	m.awaitShipped()
	m.stop()

	m = startPastMember(t, copied, "", "")
	m.want("diff 3 now --from "+place, "error: …has no backup of this member's history…")
	m.write("a=x a=y")
	m.want("diff 3 now --from "+place, "error: …has no backup of this member's history…")
}
