package released

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/e2e/proc"
)

// The versions of the database's schema.
const (
	firstSchema         = "1"
	schemaWithChecksums = "2"
)

// schemaOf returns the version of the schema of a running member's database, or why it cannot be read.
func schemaOf(t *testing.T, s *proc.Server) string {
	t.Helper()
	args := []string{"sql", "--data-dir", s.DataDir, "--output=csv", "PRAGMA user_version"}
	res := proc.Command{Path: currentProgram(t), Args: args}.Run(t)
	return strings.TrimSpace(strings.TrimPrefix(res.Stdout, "user_version") + res.Stderr)
}

func waitSchema(t *testing.T, want string, members ...*proc.Server) {
	t.Helper()
	for _, s := range members {
		err := proc.Eventually(timeout(t), pollInterval, func() error {
			if got := schemaOf(t, s); got != want {
				return fmt.Errorf("%s has the schema %q, want %s", s.Name, got, want)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestImagesDuringUpgrade checks that images pass in both directions, and that the databases get checksums only when
// the last member is upgraded. Until then, a member can go back.
func TestImagesDuringUpgrade(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release string) {
		members := startMembers(t, release, 3, "--snapshot-count=10", "--max-log-bytes=1048576")
		upgraded, old, last := members[0], members[1], members[2]
		writeData(t, old)
		upgrade(t, upgraded)
		passImage(t, upgraded, old, members)
		passImage(t, old, upgraded, members)
		upgrade(t, old)
		passImage(t, old, last, members)
		if slices.Index(releases, filepath.Base(t.Name())) < slices.Index(releases, withChecksums) {
			waitSchema(t, firstSchema, members...)
		}

		upgraded.Terminate(waitTimeout) // so far, each member can go back
		upgraded.Use(release)
		upgraded.Run()
		checkData(t, "back on the release", readData(t, upgraded), readData(t, last))
		upgrade(t, upgraded)

		upgrade(t, last)
		waitSchema(t, schemaWithChecksums, members...)
		passImage(t, last, upgraded, members)
		waitSchema(t, schemaWithChecksums, upgraded)
	})
}

// passImage makes one member fall behind until it needs the database of another, and compares their data then.
func passImage(t *testing.T, from, to *proc.Server, all []*proc.Server) {
	t.Helper()
	makeLeader(t, from, all...)
	to.Terminate(waitTimeout)
	c, value := connect(t, root, from), strings.Repeat("x", 100_000)
	err := proc.Eventually(timeout(t), pollInterval, func() error {
		for range 40 {
			must[any](t)(c.Put(timeout(t), "filler", value))
			must[any](t)(c.Put(timeout(t), "filler", "small"))
		}
		to.Run()
		must[any](t)(connect(t, root, to).Get(timeout(t), "filler")) // returns when it has caught up
		if strings.Contains(to.Log.Text(), "adopted another member's database") {
			return nil
		}
		to.Terminate(waitTimeout) // the leader had not trimmed its log yet
		return fmt.Errorf("%s has got no image of %s", to.Name, from.Name)
	})
	if err != nil {
		t.Fatal(err)
	}
	revision := must[*clientv3.PutResponse](t)(c.Put(timeout(t), "filler", "last")).Header.Revision
	must[any](t)(c.Compact(timeout(t), revision-10)) // a watch of all large values would take long
	checkData(t, to.Name+" with the image of "+from.Name, readData(t, to), readData(t, from))
}

// TestGoingBack tries what the changelog says about an older program.
func TestGoingBack(t *testing.T) {
	forEachReleaseBetween(t, withWitnessAndBackup, withChecksums, func(t *testing.T, release string) {
		folder := t.TempDir()
		s := startWithBackup(t, release, folder)
		upgrade(t, s)
		waitSchema(t, schemaWithChecksums, s)
		must[any](t)(connect(t, root, s).Put(timeout(t), "after the upgrade", "1"))
		want := readData(t, s)
		waitBackup(t, rootAt(s))
		exported := filepath.Join(t.TempDir(), "etcd.db")
		export := append([]string{"export", "--format=etcd-snapshot"}, rootAt(s)...)
		run(t, currentProgram(t), append(export, exported)...)
		save := append([]string{"snapshot", "save", "--dir", t.TempDir()}, rootAt(s)...)
		res := proc.Command{Path: release, Args: save}.Run(t)
		if res.Code == 0 || !strings.Contains(res.Stderr, "its schema is 2") {
			t.Errorf("the release saves a snapshot of the new database: got %+v, want a refusal", res)
		}
		s.Terminate(waitTimeout)

		res = proc.Command{Path: release, Args: s.Flags()}.Run(t)
		if res.Code == 0 || !strings.Contains(res.Stderr, "was written by a newer limpet") {
			t.Errorf("the release on the new database: got %+v, want a refusal", res)
		}
		s.Run()
		checkData(t, "after the release has refused it", readData(t, s), want)

		startOlder := func(command ...string) *proc.Server {
			older := proc.New(t, proc.Limpet, proc.Flags(cheapPasswords))
			run(t, release, append(command, "--data-dir", older.DataDir)...)
			older.Use(release)
			older.Run()
			return older
		}
		restored := startOlder("restore", "--from", folder, "--bump-revision=0", "--mark-compacted=false")
		checkData(t, "restored by the release", readData(t, restored), want, snapshotKinds...)
		imported := startOlder("import", "etcd", exported)
		keys := func(s *proc.Server) string {
			all := connect(t, root, s)
			return fmt.Sprint(must[*clientv3.GetResponse](t)(all.Get(timeout(t), "\x00", clientv3.WithFromKey())).Kvs)
		}
		if keys(imported) != keys(s) {
			t.Error("the release has imported other keys than were exported")
		}
	})
}
