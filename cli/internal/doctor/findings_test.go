package doctor

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sys/unix"

	"limpet/api/ops"
	"limpet/archive"
	"limpet/cluster"
	"limpet/internal/disks"
	"limpet/internal/fileutil"
	"limpet/internal/member/keymemory"
	"limpet/internal/testbed/linuxtest"
	"limpet/internal/testbed/membertest"
	"limpet/internal/testbed/sim"
	"limpet/server"
	"limpet/testtime"
	"limpet/txn"
)

// The tests of this file provoke the findings that members make, and read them as doctor prints them.

// lacks returns which of the texts is not in what doctor prints for a report; empty if all are there. A text that
// begins with ! must not be there.
func lacks(t *testing.T, r *cluster.Report, texts ...string) string {
	t.Helper()
	e := new(examination)
	e.useReport(r)
	var printed strings.Builder
	membertest.Must(t, e.result().Print(&printed))
	out := strings.ReplaceAll(printed.String(), "sudo limpet", "limpet") // the test itself may run with sudo
	for _, text := range append(texts, "!"+cluster.MemberPlaceholder) {
		if plain, unwanted := strings.CutPrefix(text, "!"); strings.Contains(out, plain) == unwanted {
			return fmt.Sprintf("want %q, got\n%s", text, out)
		}
	}
	return ""
}

// await waits for up to three minutes of simulated time until doctor prints the texts about a member's report.
func await(t *testing.T, m *membertest.Member, texts ...string) {
	t.Helper()
	var problem string
	for range 180 {
		var r cluster.Report
		_, body := m.Get(ops.ReportPath)
		membertest.Must(t, json.Unmarshal([]byte(body), &r))
		if problem = lacks(t, &r, texts...); problem == "" {
			return
		}
		time.Sleep(time.Second)
	}
	t.Fatalf("%s: %s", m.Config.Name, problem)
}

const (
	healthy   = "The cluster is healthy."
	attention = "The cluster works, but needs attention."
	broken    = "The cluster does not work."
)

func TestLossOfMembers(t *testing.T) { sim.Run(t, testLossOfMembers) }

func testLossOfMembers(t *testing.T, network *sim.Network) {
	members := membertest.StartAll(t, membertest.Founders(t, network, 3)...)
	for _, m := range members {
		await(t, m, healthy, "ok: The cluster survives the loss of any one member.", "note [no-backup]",
			"ok: All boards have the same version, time and settings.", "ok: The keys take 0 %",
			"[plain-peers]: The peer port of every member", "[plain-clients]: Other machines reach every member")
	}
	members[2].Stop()
	await(t, members[0], attention+"\n\nwarning [member-away]: m3 does not answer.", "limpet member remove ",
		"limpet help board-died/replace-a-board",
		"[next-loss]: Without m3, the next loss stops the cluster.", "!survives")
	await(t, members[0], "m3 has not answered for 2 minutes.")
	members[1].Stop()
	await(t, members[0], broken, "[no-leader]: m1 has no leader", "It reaches 1 of 3 voters, and needs 2.",
		"limpet recover --help", "!limpet member remove")
	membertest.Start(t, members[1].Config)
	membertest.Start(t, members[2].Config)
	await(t, members[0], healthy)

	add := &pb.MemberAddRequest{PeerURLs: []string{"http://10.0.0.9:2380"}, IsLearner: true}
	time.Sleep(10 * time.Second) // a change needs members that have been connected for a while
	membertest.Must(t, membertest.ErrorOf(pb.NewClusterClient(members[0].Conn).MemberAdd(t.Context(), add)))
	await(t, members[1], attention, "[not-started]", "survives the loss of any one")
}

// TestLossOfLeader checks the time of the loss. The next leader may never have called the lost member, or long ago.
func TestLossOfLeader(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		members := membertest.StartAll(t, membertest.Founders(t, network, 3)...)
		for range 4 {
			await(t, members[0], healthy)
			time.Sleep(5 * time.Minute)
			leader := members[0].Status().Leader
			i := slices.IndexFunc(members, func(m *membertest.Member) bool { return m.ID() == leader })
			lost, other := members[i], members[(i+1)%len(members)]
			lost.Stop()
			await(t, other, lost.Config.Name+" has not answered for 2 minutes.")
			members[i] = membertest.Start(t, lost.Config)
		}
	})
}

func TestPair(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		cfgs := membertest.Founders(t, network, 2)
		cfgs[0].Version, cfgs[1].Version = "v1", "v2"
		cfgs[0].MaxTxnOps, cfgs[1].NoFsync = 1000, true
		await(t, membertest.StartAll(t, cfgs...)[0], attention, "[next-loss]: A cluster of two stops",
			"limpet witness invite", "note [versions-differ]", "v1 on m1, v2 on m2",
			"warning [settings-differ]: The members differ in --max-txn-ops: 1000 on m1, 128 on m2.",
			"[no-fsync]: With --unsafe-no-fsync, a power cut of m2", "!All boards have the same")
	})
}

func TestBadDisks(t *testing.T) { sim.Run(t, testBadDisks) }

func testBadDisks(t *testing.T, network *sim.Network) {
	members := membertest.StartAll(t, membertest.Founders(t, network, 3)...)
	m3 := members[2]
	m3.Host.SetDiskTime(700 * time.Millisecond)
	for range 200 {
		members[0].Put("k", "v")
		time.Sleep(time.Second)
	}
	await(t, members[0], attention, "[slow-disk]: m3 has a slow disk")
	m3.Host.SetDiskTime(0)
	m3.Host.StallDisk(time.Minute)
	members[0].Put("k", "v")
	await(t, members[0], attention, "[disk-stalled]: The disk of m3 has stalled for", "Without m3, the next loss")
	time.Sleep(time.Minute)
}

func TestSoleMemberWhoseDiskFails(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		m := membertest.Start(t, membertest.Founders(t, network, 1)[0])
		await(t, m, attention, "warning [no-backup]: There is no backup on another disk.", "note [one-member]")
		m.Host.FailDisk(syscall.EIO)
		_, _ = m.KV.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
		await(t, m, broken, "[disk-error]: m1 cannot write to its disk", "input/output error")
		m.Host.FailDisk(nil)
	})
}

func TestAlarms(t *testing.T) { sim.Run(t, testAlarms) }

func testAlarms(t *testing.T, network *sim.Network) {
	cfg := membertest.Founders(t, network, 1)[0]
	cfg.QuotaBytes = 2 << 20
	m := membertest.Start(t, cfg)
	put := func() error {
		return membertest.ErrorOf(m.KV.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 50<<10)}))
	}
	for range 34 {
		membertest.Must(t, put())
	}
	await(t, m, attention, "[near-quota]", "Writes stop at its quota of 2.0 MiB.", "limpet compact --force")
	for put() == nil {
	}
	await(t, m, broken, "[alarm-nospace]", "the database of m1 has reached its quota",
		"limpet compact")
	corrupt := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: m.ID(), Alarm: pb.AlarmType_CORRUPT}
	membertest.Must(t, membertest.ErrorOf(pb.NewMaintenanceClient(m.Conn).Alarm(t.Context(), corrupt)))
	await(t, m, "[alarm-corrupt]: Alarm CORRUPT: the data of m1 differ")
}

func TestBackups(t *testing.T) { sim.Run(t, testBackups) }

func testBackups(t *testing.T, network *sim.Network) {
	_, public, err := archive.NewKey()
	membertest.Must(t, err)
	cfg := membertest.Founders(t, network, 1)[0]
	place := sim.TempDir(t) + "/nas"
	cfg.Backup.Place = place
	membertest.Must(t, os.Mkdir(place, 0o700))
	m := membertest.Start(t, cfg)
	await(t, m, attention, "[backup-on-data-disk]", "note [backup-unencrypted]", "![no-backup]")
	m.Stop()

	cfg.Backup.PublicKey = public
	m = membertest.Start(t, cfg)
	await(t, m, "![backup-unencrypted]")
	membertest.Must(t, os.Rename(place, place+".away"), os.WriteFile(place, nil, 0o600))
	m.Put("k", "v")
	await(t, m, attention, "[backup-stopped]", "[backup-error]: m1 could not write the backup",
		"[backup-late]: The backup lacks the changes of the last", "limpet backup status")
	membertest.Must(t, os.Remove(place), os.Rename(place+".away", place))
	await(t, m, "![backup-stopped]", "![backup-error]", "![backup-late]")
}

func TestSettingsOfOneMember(t *testing.T) {
	for want, change := range map[string]func(*server.Config){
		"warning [open-data-dir]: On m1: other users": func(c *server.Config) {
			membertest.Must(t, os.Mkdir(c.DataDir, 0o700), os.Chmod(c.DataDir, 0o777))
		},
		"warning [snapshot-failed]: On m1: the scheduled snapshot failed": func(c *server.Config) {
			c.Snapshots.Schedule, c.Snapshots.Dir = "* * * * *", "/proc"+sim.TempDir(t)
		},
		"note [unchecked-peers]: With --peer-auto-tls": func(c *server.Config) {
			c.PeerAutoTLS, c.InitialCluster = true, ""
			c.ListenPeerURLs = []string{"https://10.0.0.1:2380"}
			c.AdvertisePeerURLs = c.ListenPeerURLs
		},
		"warning [witness-missing]: The expected witness has not joined": func(c *server.Config) {
			withToken(c).ExpectWitness = true
		},
		"warning [no-peer-address]: No address of this machine matches": func(c *server.Config) {
			withToken(c).PeerInterfaces = []string{"wg0"}
			c.ListenPeerURLs = server.DefaultConfig().ListenPeerURLs
			c.AdvertisePeerURLs = c.ListenPeerURLs
		},
	} {
		sim.Run(t, func(t *testing.T, network *sim.Network) {
			cfg := membertest.Founders(t, network, 1)[0]
			change(&cfg)
			m := membertest.Start(t, cfg)
			m.Put("k", "v")
			await(t, m, want)
		})
	}
}

const token = "000102030405060708090a0b0c0d0e0f"

// withToken gives a sole member a token, and returns its settings.
func withToken(c *server.Config) *server.Config {
	c.Token, c.InitialCluster = token, ""
	c.ListenPeerURLs = []string{strings.Replace(c.ListenPeerURLs[0], "http:", "https:", 1)}
	c.AdvertisePeerURLs = c.ListenPeerURLs
	return c
}

func TestSecondStart(t *testing.T) { sim.Run(t, testSecondStart) }

func testSecondStart(t *testing.T, network *sim.Network) {
	cfgs := membertest.Founders(t, network, 2)
	membertest.Start(t, *withToken(&cfgs[1]))
	m := membertest.Start(t, *withToken(&cfgs[0]))
	m.Put("k", "v")
	m.Stop()
	cfg := cfgs[0]
	cfg.Token, cfg.Join = strings.Replace(token, "0f", "0e", 1), []string{"10.0.0.2"}
	await(t, membertest.Start(t, cfg), "warning [damaged-token]: On m1: the token given seems damaged",
		"warning [own-cluster]: On m1: this member is a cluster of its own, with data")
}

func TestElectionsAreOff(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		m := membertest.Start(t, membertest.Config(t, network))
		m.Put("/registry/serviceaccounts/default/default", "")
		for range 7 {
			m.Put("/registry/masterleases/10.0.0.1", "")
			m.Put("/registry/masterleases/10.0.0.2", "")
		}
		await(t, m, "warning [elections-off]: 2 API servers use this store", "  There, run limpet k3s-config")
	})
}

func TestSmallDiskInMemory(t *testing.T) {
	m := newMachine(t, "")
	disk := root + "/disk"
	membertest.Must(t, os.Mkdir(disk, 0o700))
	if err := linuxtest.Mount("limpet-test", disk, "tmpfs", 0, "size=80m"); err != nil {
		t.Skip("this test mounts a small tmpfs, which takes root: ", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(disk, linuxtest.Detach) })
	member := m.start()
	defer func() { membertest.Must(t, os.RemoveAll(disk+"/filler")) }() // the member needs room to stop
	membertest.Must(t, os.Mkdir(disk+"/filler", 0o700))
	for i := 0; ; i++ { // in small steps, since the member may still prepare files of its log
		space, err := fileutil.SpaceOf(disk)
		membertest.Must(t, err)
		if space.Free < fileutil.MinSpare {
			break
		}
		_ = os.WriteFile(fmt.Sprint(disk, "/filler/", i), make([]byte, 1<<20), 0o600)
	}
	const cause = "[alarm-nospace]: Alarm NOSPACE: only deletions are accepted, since the disk of board is nearly full."
	testtime.Until(t, cause, func() bool {
		_, _ = member.KV.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}) // it looks at its disk after a write
		out, _ := m.doctor()
		return strings.Contains(out, cause)
	})
	m.want(2, "[unsafe-mount]: The disk of board ("+m.dir+") is memory", "[low-space]", "Writes stop at")
}

// healthyFacts returns the report about three boards with which nothing is wrong, before it has findings.
func healthyFacts() *cluster.Report {
	r := &cluster.Report{
		Member: "1", Name: "a", Cluster: "c", Leader: "1", Backup: &txn.Backup{Place: "/nas", PublicKey: "key"},
	}
	for i, name := range []string{"a", "b", "c"} {
		r.Members = append(r.Members, cluster.MemberReport{
			ID: fmt.Sprint(i + 1), Name: name, Role: "voter", Answers: true, SyncMicro: 2500,
			Backup: &cluster.BackupReport{
				Place: "/nas", Shipping: i == 0, Revision: 9, GenerationMs: 1000, CheckedAtMs: time.Now().UnixMilli(),
			},
			Health: &cluster.Health{
				Disks:       []cluster.DiskHealth{{Folder: "/data", FreeBytes: 1 << 30, TotalBytes: 1 << 32}},
				WearSeconds: 7200, CardDays: 4000, CardLife: "about 11 years",
				Card:        &disks.Device{Name: "mmcblk0", SizeBytes: 8e9, Seconds: 1e5},
				MemoryBytes: 1 << 30, AvailableMemoryBytes: 1 << 29,
			},
		})
	}
	return r
}

// TestFacts is for what takes a real card, a wrong clock or days. The reports are made up.
func TestFacts(t *testing.T) {
	type (
		report = cluster.Report
		board  = cluster.MemberReport
	)
	const hour = 3_600_000
	asWitness := func(c *board, overflowed bool) {
		*c = board{ID: "3", Name: "nas", Role: "witness", Answers: true}
		c.Witness = &cluster.WitnessReport{Overflowed: overflowed}
	}
	keys := func(r *report, bytes int64, state keymemory.State) {
		r.KeyMemory = &keymemory.Usage{Member: keymemory.Member{Name: "c", Limit: 100}, Bytes: bytes, State: state}
	}
	for _, c := range []struct {
		change func(r *report, c *board)
		want   []string
	}{
		{func(*report, *board) {}, []string{
			healthy, "ok: The backup in /nas is up to date, shipped by a. It was read back", "It is encrypted.",
			"ok: No damaged file is known, a write takes up to 2.5 ms (p99), and 1.0 GiB or more are free.",
			"mmcblk0 (8 GB) in a lasts about 11 years.", "!note",
		}},
		{func(_ *report, c *board) { c.Health.ClockOffsetMs = -3 * hour }, []string{
			attention, "[clock-wrong]: The clock of c is 3 hours behind the others", "!clock of a",
		}},
		{func(r *report, c *board) { r.Members[1].Health.ClockOffsetMs, c.Health.ClockOffsetMs = -9000, -9000 },
			[]string{"The clock of a is 9 s ahead of the others", "!clock of c"}},
		{func(_ *report, c *board) { c.Health.ClockIsUnset = true }, []string{"The clock of c has not been set"}},
		{func(_ *report, c *board) { c.Health.CardDays, c.Health.CardLife = 90, "about 3 months" }, []string{
			healthy, "note [card-wear]: With the writes of all programs, mmcblk0 (8 GB) in c lasts about 3 months.",
		}},
		{func(_ *report, c *board) { c.Health.CardDays, c.Health.Disks[0].IsCard = 90, true }, []string{
			"warning [card-wear]", "`limpet wear`",
		}},
		{func(_ *report, c *board) { c.Health.CardDays, c.Health.WearSeconds = 90, 60 }, []string{
			"![card-wear]", "!in c lasts",
		}},
		{func(_ *report, c *board) { c.Health.CardDays, c.Health.Card = 90, nil }, []string{"a card of 32 GB lasts"}},
		{func(_ *report, c *board) { c.Health.Card, c.Health.Disks[0].IsCard = nil, true }, []string{
			healthy, "unknown [card-life]", "!11 years",
		}},
		{func(_ *report, c *board) { c.Health.Card.Seconds, c.Health.Disks[0].IsCard = 8000, true }, []string{
			healthy, "unknown [card-life]", "!11 years",
		}},
		{func(_ *report, c *board) { c.Health.Disks[0].WornPercent = 80 }, []string{"!11 years"}},
		{func(_ *report, c *board) { c.Health.Disks[0].WornPercent = 90 }, []string{attention, "[card-worn]", "90 %"}},
		{func(_ *report, c *board) { c.Health.WastesJournal = true }, []string{healthy, "[no-lazytime]", "of c is"}},
		{func(_ *report, c *board) { c.Health.Disks[0].NoFlush = "nobarrier" }, []string{
			attention, "[unsafe-mount]: The disk of c (/data) is mounted with nobarrier",
		}},
		{func(_ *report, c *board) { c.Health.Disks[0].Memory = "zram0" }, []string{attention, "is memory (zram0)"}},
		{func(_ *report, c *board) { c.Health.Disks[0].MayBeMemory = true }, []string{attention, "unknown [unsafe-"}},
		{func(_ *report, c *board) { c.Health.Disks[0].IsUnknown = true }, []string{healthy, "unknown [disk-unknown]"}},
		{func(_ *report, c *board) {
			asWitness(c, false)
			c.Witness.IsVolatile = true
		}, []string{attention, "[unsafe-mount]: The folder of the witness"}},
		{func(_ *report, c *board) { c.Health.Disks[0].FileSystem = "nfs4" }, []string{"is on the network (nfs4)"}},
		{func(_ *report, c *board) { c.Health.AvailableMemoryBytes = 20 << 20 }, []string{
			attention, "[low-memory]: The machine of c has only 20.0 MiB",
		}},
		{func(r *report, _ *board) { keys(r, 85, keymemory.Warning) }, []string{attention, "[key-memory]", "85 %"}},
		{func(r *report, _ *board) { keys(r, 101, keymemory.NoNewKeys) }, []string{broken, "New keys are refused"}},
		{func(_ *report, c *board) {
			c.Damage = &cluster.DamageReport{Found: 2, Repaired: 1, Files: []string{"db"}, LastFound: time.Now()}
		}, []string{attention, "[disk-damage]", "2 found, 1 repaired", "Not repaired yet: db.", "`limpet check`"}},
		{func(_ *report, c *board) {
			c.Damage = &cluster.DamageReport{Found: 1, Repaired: 1, LastFound: time.Now().AddDate(0, -2, 0)}
		}, []string{healthy, "note [disk-damage]"}},
		{func(r *report, c *board) {
			r.Members[1].PeerURLs, c.PeerURLs = []string{"https://10.0.0.2:2380"}, []string{"https://10.0.0.2:2390"}
		}, []string{attention, "[next-loss]: b and c share the address 10.0.0.2", "!survives"}},
		{func(r *report, _ *board) {
			for i := range r.Members {
				r.Members[i].PeerURLs = []string{"https://10.0.0.2:2380"}
			}
		}, []string{healthy, "It stops with their common machine."}},
		{func(_ *report, c *board) { c.StuckMs = 90_000 }, []string{attention, "[not-catching-up]: c is not"}},
		{func(_ *report, c *board) { c.HasLostWrites, c.Health = true, nil }, []string{attention, "[lost-writes]"}},
		{func(r *report, c *board) { r.Members[1].StalledMs, c.Answers = 6000, false }, []string{
			broken, "[no-writable-disks]", "without b and c",
		}},
		// With a leader, members that were too slow for the report do not mean that writes fail.
		{func(r *report, c *board) { r.Members[1].Answers, c.Answers = false, false }, []string{
			"may not work", "unknown [writes-unknown]", "!member remove",
		}},
		{func(_ *report, c *board) { c.Health.Disks[0].SpareBytes = 1 << 50 }, []string{"Without c,", "!survives"}},
		{func(r *report, _ *board) { r.Members[0].Backup.CheckedAtMs -= 72 * hour }, []string{
			attention, "[backup-unproven]: The backup was last read back 3 days ago.",
		}},
		{func(_ *report, c *board) { c.Backup.Place = "/other" }, []string{attention, "[backup-differs]: c cannot"}},
		{func(_ *report, c *board) { c.Backup.Warning = "a part is lost" }, []string{"[backup-warning]: On c: a part"}},
		{func(_ *report, c *board) { asWitness(c, false) }, []string{healthy, "survives the loss of any one"}},
		{func(_ *report, c *board) { asWitness(c, true) }, []string{attention, "[witness-overflow]", "!survives"}},
		{func(r *report, _ *board) {
			r.Members = append(r.Members, board{})
			asWitness(&r.Members[3], false)
		}, []string{healthy, "[needless-witness]: 3 boards"}},
		{func(r *report, _ *board) { r.Plain = []string{"c"} }, []string{attention, "[peers-without-tls]"}},
		{func(r *report, _ *board) { r.Rotation = &cluster.RotationReport{To: "new"} }, []string{
			healthy, "[token-rotation]", "waits for a, b, c",
		}},
		{func(r *report, _ *board) { r.Others = []string{"pi9"} }, []string{healthy, "[other-process]", "pi9"}},
		{func(r *report, _ *board) { r.Warnings = []string{"a has a problem; mend it"} }, []string{
			attention, "[warning]: a has a problem.\n  Mend it.",
		}},
		{func(r *report, _ *board) { *r = report{Name: "a", Waiting: "for 2 members", CanFormEarly: true} }, []string{
			broken, "[no-cluster]", "It waits for 2 members.", "`limpet member found`",
		}},
	} {
		r := healthyFacts()
		c.change(r, &r.Members[2])
		if problem := lacks(t, r, c.want...); problem != "" {
			t.Error(problem)
		}
	}
}

func TestSnapshotsAsTheOnlyCopy(t *testing.T) {
	if disks.Of(sim.TempDir(t)).Memory == "" || len(disks.Of(t.TempDir()).Devices) == 0 {
		t.Skip("this test needs one temporary folder in memory, and one on a disk")
	}
	for name, c := range map[string]struct{ data, snapshots, level string }{
		"elsewhere": {sim.TempDir(t), t.TempDir(), "note"},
		"in memory": {t.TempDir(), sim.TempDir(t), "warning"},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T, network *sim.Network) {
				cfg := membertest.Founders(t, network, 1)[0]
				cfg.DataDir, cfg.Snapshots.Dir, cfg.Snapshots.Schedule = c.data+"/data", c.snapshots, "@daily"
				m := membertest.Start(t, cfg)
				await(t, m, "warning [no-backup]")
				time.Sleep(3 * time.Minute)
				await(t, m, c.level+" [no-backup]")
			})
		})
	}
}
