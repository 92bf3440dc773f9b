package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// backupConns is the number of connections that the clients of a setup share.
const backupConns = 24

// backupSetup is a server that may ship to a folder.
type backupSetup struct {
	name       string
	cluster    *cluster
	disks      disks
	pool       *pool
	place      string
	litestream *exec.Cmd
	files      map[string]int64 // sizes of all files that were seen in place
}

// TestBackupCost measures the figures of docs/continuous-backup.md. It needs root, sqlite3, and the path of
// litestream in LITESTREAM_BIN.
func TestBackupCost(t *testing.T) {
	litestream := os.Getenv("LITESTREAM_BIN")
	if litestream == "" {
		t.Skip("LITESTREAM_BIN is not set")
	}
	b := &bench{workDir: t.TempDir(), rec: newRecorder()}
	limpet, err := newSide(t.Context(), "limpet", b.workDir)
	mustSucceed(t, err)
	limpet = b.withHeldRenewals(t.Context(), idleRow(), limpet)
	kine, err := newSide(t.Context(), "kine", b.workDir)
	mustSucceed(t, err)
	all := func(t *testing.T, onDisks bool) []*backupSetup {
		return []*backupSetup{
			b.startBackupSetup(t, limpet, false, onDisks), b.startBackupSetup(t, limpet, true, onDisks),
			b.startBackupSetup(t, kine, false, onDisks), b.startBackupSetup(t, kine, true, onDisks),
		}
	}
	t.Run("idle", func(t *testing.T) { measureIdleBackups(t, all(t, true)) })
	t.Run("load", func(t *testing.T) {
		for _, s := range all(t, false) {
			s.measureLoad(t)
		}
	})
	t.Run("restore", func(t *testing.T) {
		s := b.startBackupSetup(t, limpet, true, false)
		mustSucceed(t, s.pool.fillInBatches(t.Context(), newKeyspace("/registry/bench/", 1_000_000), valueSize))
		for s.lag(t) > 0 {
			time.Sleep(100 * time.Millisecond)
		}
		timeCommand(t, limpet.bin, "restore", "--from", s.place, "--data-dir", filepath.Join(t.TempDir(), "data"))

		s = b.startBackupSetup(t, kine, false, false)
		mustSucceed(t, s.cluster.stop())
		// Through kine, a million keys would take many minutes. As for limpet, there are 64 different values.
		timeCommand(t, "sqlite3", s.kineFile(), `CREATE TEMP TABLE v AS SELECT randomblob(256) b FROM generate_series(1, 64);
			INSERT INTO kine(name, created, deleted, create_revision, prev_revision, lease, value)
			SELECT printf('/registry/bench/%08d', value), 1, 0, 0, 0, 0, (SELECT b FROM v WHERE rowid = value % 64 + 1) FROM generate_series(1, 1000000)`)
		timeCommand(t, litestream, "replicate", "-once", s.kineFile(), "file://"+s.place)
		timeCommand(t, litestream, "restore", "-o", filepath.Join(t.TempDir(), "state.db"), "file://"+s.place)
	})
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func timeCommand(t *testing.T, bin string, args ...string) {
	began := time.Now()
	if out, err := exec.Command(bin, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", bin, err, out)
	}
	t.Logf("%s %s: %.1f s", filepath.Base(bin), filepath.Base(args[0]), time.Since(began).Seconds())
}

func (b *bench) startBackupSetup(t *testing.T, of *side, ships, onDisks bool) *backupSetup {
	s := &backupSetup{name: fmt.Sprintf("%s, backup %t", of.name, ships), place: t.TempDir(), files: map[string]int64{}}
	if ships && !of.kubernetesOnly {
		of = of.withArgs("--backup", s.place)
	}
	var err error
	if onDisks {
		layout := diskLayout{name: fmt.Sprint(ships), members: 1}
		s.cluster, s.disks, err = b.startClusterOnDisks(t.Context(), of, layout)
	} else {
		s.cluster, err = b.startEmptyCluster(t.Context(), of, 1)
	}
	mustSucceed(t, err)
	t.Cleanup(func() { s.cluster.members[0].kill(); mustSucceed(t, s.disks.close()) })
	s.pool, err = newPool(t.Context(), of, s.cluster.addresses(), backupConns)
	mustSucceed(t, err)
	t.Cleanup(s.pool.close)
	if ships && of.kubernetesOnly {
		config := filepath.Join(t.TempDir(), "litestream.yml")
		mustSucceed(t, os.WriteFile(config, fmt.Appendf(nil, "dbs: [{path: %q, monitor-interval: 10s, replica: {path: %q}}]", s.kineFile(), s.place), 0o600))
		s.litestream = exec.Command(os.Getenv("LITESTREAM_BIN"), "replicate", "-config", config)
		mustSucceed(t, s.litestream.Start())
		t.Cleanup(func() { _, _ = s.litestream.Process.Kill(), s.litestream.Wait() })
	}
	return s
}

func (s *backupSetup) kineFile() string {
	return filepath.Join(s.cluster.members[0].config.dir, "state.db")
}

// usage returns the CPU time and the memory of the server and litestream. written is what was shipped.
func (s *backupSetup) usage(t *testing.T) (sum usage, objects int) {
	pids := []int{s.cluster.members[0].pid}
	if s.litestream != nil {
		pids = append(pids, s.litestream.Process.Pid)
	}
	for _, pid := range pids {
		cpu, cpuErr := readCPUTime(pid)
		mem, memErr := readMemory(pid)
		mustSucceed(t, errors.Join(cpuErr, memErr))
		sum.cpu, sum.rss = sum.cpu+cpu, sum.rss+mem.rss
	}
	mustSucceed(t, filepath.Walk(s.place, func(path string, info fs.FileInfo, err error) error {
		if ext := filepath.Ext(path); err == nil && (ext == ".v1" || ext == ".ltx") {
			s.files[path] = info.Size()
		}
		return nil
	}))
	for _, size := range s.files {
		sum.written += size
	}
	return sum, len(s.files)
}

// cardBytes returns the bytes written to the device so far. It adds the zeros of limpet's log as the row idle does.
func (s *backupSetup) cardBytes(t *testing.T) float64 {
	disk, err := s.disks.readStats()
	mustSucceed(t, err)
	var wear wearCounts
	if !s.cluster.side.kubernetesOnly {
		wear, err = readWear(t.Context(), s.cluster.address())
		mustSucceed(t, err)
	}
	return float64(disk.sectors)*sectorSize + wear["zeros"].bytes
}

// lag returns how far limpet's backup is behind; 0 if there is none.
func (s *backupSetup) lag(t *testing.T) time.Duration {
	if s.cluster.side.kubernetesOnly {
		return 0
	}
	var report struct {
		Members [1]struct {
			Backup struct {
				Lag time.Duration `json:"lag_ms"`
			}
		}
	}
	resp, err := http.Get("http://" + s.cluster.address() + "/limpet/v1/cluster")
	if err == nil {
		err = errors.Join(json.NewDecoder(resp.Body).Decode(&report), resp.Body.Close())
	}
	if err != nil {
		t.Error(err)
	}
	return report.Members[0].Backup.Lag * time.Millisecond
}

// measureIdleBackups replays an idle k3s to all setups at the same time. Each store gets the requests of a single
// server that is set up for it.
func measureIdleBackups(t *testing.T, all []*backupSetup) {
	var reports []func()
	for _, s := range all {
		kind := singleServer
		if s.cluster.side.kubernetesOnly {
			kind = noElections
		}
		p := startK3sReplay(t, kind, 0, s.cluster.address())
		from, objectsBefore := s.usage(t)
		cardBefore := s.cardBytes(t)
		reports = append(reports, func() {
			for at := p.trace.idle; at < p.trace.end; at += 10 * time.Second {
				mustSucceed(t, p.sleepUntil(t.Context(), at))
				for _, other := range all {
					other.usage(t) // sees the objects before they are deleted
				}
			}
			finishReplay(t, p)
			to, objects := s.usage(t)
			u, seconds := to.minus(from), (p.trace.end - p.trace.idle).Seconds()
			perDay := 24 * 3600 / seconds
			t.Logf("%s: CPU %.1f ms/s, RSS %.0f MiB, device %.1f KiB/s; a day: %.1f MiB in %.0f objects", s.name,
				millis(u.cpu)/seconds, mib(u.rss), (s.cardBytes(t)-cardBefore)/1024/seconds,
				mib(u.written)*perDay, float64(objects-objectsBefore)*perDay)
		})
	}
	for _, report := range reports {
		report()
	}
}

// measureLoad sends updates with values that cannot be compressed, as fast as they are answered.
func (s *backupSetup) measureLoad(t *testing.T) {
	const clients, window = 200, 11 * time.Second
	ks, counts := newKeyspace("/registry/bench/", clients), make([]int, clients)
	var lag time.Duration
	stop, done := make(chan struct{}), make(chan error, 1)
	go func() { // ends when stop is closed
		done <- callEvery(50*time.Millisecond, stop, func() error { lag = max(lag, s.lag(t)); return nil })
	}()
	from, _ := s.usage(t)
	began := time.Now()
	_, err := load{
		workers: clients, window: window, beforeWindow: func() error { return nil }, afterWindow: func() error { return nil },
		op: func(ctx context.Context, worker, _ int) error {
			value := make([]byte, valueSize)
			for i := range value {
				value[i] = byte(rand.Uint32())
			}
			counts[worker]++
			return s.pool.update(ctx, worker, ks, worker, string(value))
		},
	}.run(t.Context())
	close(stop)
	mustSucceed(t, errors.Join(err, <-done))
	to, _ := s.usage(t)
	u, updates := to.minus(from), 0.0
	for _, n := range counts {
		updates += float64(n)
	}
	t.Logf("%s: %.0f updates/s; each %.1f µs of CPU and %.0f bytes shipped; RSS %.0f MiB; longest lag %v", s.name,
		updates/time.Since(began).Seconds(), 1000*millis(u.cpu)/updates, float64(u.written)/updates, mib(u.rss), lag)
}
