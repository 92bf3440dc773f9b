package place_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"limpet/backup"
	"limpet/backup/place"
	"limpet/backup/snapshot"
	"limpet/test/testbed/backuptest"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

// remoteBucket is a bucket behind a simulated network link.
type remoteBucket struct {
	*backuptest.Bucket
	place          place.Objects
	board, store   *sim.Host
	sent, received atomic.Int64 // by the board, with TLS
}

type countingConn struct {
	net.Conn
	bucket *remoteBucket
}

func (c countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bucket.received.Add(int64(n))
	return n, err
}

func (c countingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.bucket.sent.Add(int64(n))
	return n, err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRemoteBucket(t *testing.T, network *sim.Network) *remoteBucket {
	b := &remoteBucket{Bucket: new(backuptest.Bucket), board: network.Host("10.0.0.1"), store: network.Host("10.0.0.2")}
	listener, err := b.store.Listen("tcp", "10.0.0.2:443")
	must(t, err)
	quiet := log.New(io.Discard, "", 0)
	server := httptest.Server{Listener: listener, Config: &http.Server{Handler: b, ErrorLog: quiet}}
	server.StartTLS()
	t.Cleanup(func() {
		_ = server.Config.Close()
		time.Sleep(time.Minute) // the server waits before it closes a connection with unread data
	})
	keys := place.DefaultS3()
	keys.Endpoint, keys.Region, keys.AccessKey, keys.SecretKey, keys.SkipVerify = "10.0.0.2:443", "r", "a", "s", true
	b.place, err = place.OpenObjects("s3://sites", keys)
	must(t, err)
	t.Cleanup(b.place.Close)
	place.DialWith(b.place, func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := b.board.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return countingConn{conn, b}, nil
	})
	return b
}

func TestKeyThatGets403ForMissingObjects(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		b := newRemoteBucket(t, network)
		b.Refuse(func(method, name string, _ int64) int {
			if method == http.MethodGet && (b.Objects()[name] == nil || name == "closed") {
				return http.StatusForbidden
			}
			return 0
		})
		site := backuptest.StartSite(t, 0xabc, backup.Config{Place: b.place, Name: "berlin", Generation: time.Hour})
		time.Sleep(time.Minute)
		label := string(b.Objects()["cluster-abc/label.json"])
		if st := site.State(); !strings.Contains(label, `"berlin"`) || st.Warning != "" {
			t.Errorf("got the label %q and the state %+v", label, st)
		}
		must(t, b.Write(t.Context(), "closed", []byte("1")))
		if _, err := b.place.Read(t.Context(), "closed", 10); err == nil || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("an object that the key may not read: got %v, want the refusal", err)
		}
	})
}

// TestRestoreOfSmallObjectsTakesFewRoundTrips restores three hours of an idle k3s, and counts in simulated time.
func TestRestoreOfSmallObjectsTakesFewRoundTrips(t *testing.T) {
	const objects, roundTrip = 1080, 100 * time.Millisecond
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		b := newRemoteBucket(t, network)
		site := backuptest.StartSite(t, 0xabc, backup.Config{Place: b.Bucket, Generation: 24 * time.Hour})
		for i := range objects {
			site.Put("lease", incompressible(byte(i), 600))
			time.Sleep(10 * time.Second)
		}
		site.Stop()

		network.SetLine(b.board, b.store, sim.Line{Delay: roundTrip / 2})
		network.SetLine(b.store, b.board, sim.Line{Delay: roundTrip / 2})
		lines, err := backup.Lines(t.Context(), b.place)
		must(t, err)
		began := time.Now()
		m, err := lines[0].Restore(t.Context(), backup.Target{}, filepath.Join(sim.TempDir(t), "limpet.db"))
		must(t, err)

		got := int(time.Since(began) / roundTrip)
		t.Logf("%d round trips", got)
		if want := objects / 20; got > want || m.Revision <= objects {
			t.Errorf("got revision %d after %d round trips, want all changes after at most %d", m.Revision, got, want)
		}
	})
}

// incompressible returns n bytes that depend on seed.
func incompressible(seed byte, n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data)
	return data
}

// TestSlowLink has transfers that each take far longer than any timeout.
func TestSlowLink(t *testing.T) {
	testtime.Long(t)
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		network.SetBuffers(16 << 10)
		b := newRemoteBucket(t, network)
		network.SetLine(b.board, b.store, sim.Line{BytesPerSecond: 3000})
		network.SetLine(b.store, b.board, sim.Line{BytesPerSecond: 3000})
		for i := range 6000 { // these make the list of the generation long
			must(t, b.Write(t.Context(), fmt.Sprintf("cluster-abc/000001/%0120d", i), nil))
		}
		site := backuptest.StartSite(t, 0xabc, backup.Config{Place: b.place, Generation: 24 * time.Hour})
		site.Put("a", incompressible(1, 1<<20))
		time.Sleep(90 * time.Minute)
		if st := site.State(); st.Failures > 0 || st.LagMs > 0 || st.CheckedAtMs == 0 || st.Warning != "" {
			t.Errorf("got %+v, want a backup that was read back, and no failure", st)
		}
		site.Stop()

		file := filepath.Join(sim.TempDir(t), "snapshot")
		must(t, os.WriteFile(file, incompressible(2, 1<<20), 0o600))
		snapshots := snapshot.SnapshotsBeside(b.place)
		_, err := snapshot.Upload(t.Context(), snapshots, file, "s-m-1", nil) // it also downloads
		must(t, err)
	})
}

func TestReadWaitsForABusyStore(t *testing.T) {
	sim.Run(t, func(t *testing.T, network *sim.Network) {
		b := newRemoteBucket(t, network)
		must(t, b.Write(t.Context(), "a", []byte("1")))
		notices := 0
		ctx := place.WaitWhileBusy(t.Context(), func(string) { notices++ })
		read := func(ctx context.Context, busyFor time.Duration) error {
			end := time.Now().Add(busyFor) // the time is simulated
			b.Refuse(func(string, string, int64) int {
				if time.Now().Before(end) {
					return http.StatusServiceUnavailable
				}
				return 0
			})
			_, err := b.place.Read(ctx, "a", 10)
			return err
		}

		if err := read(ctx, 3*time.Minute); err != nil || notices < 2 {
			t.Errorf("within --s3-timeout: got %v and %d notices, want the object and several", err, notices)
		}
		if err := read(place.WaitWhileBusy(ctx, nil), time.Minute); err == nil {
			t.Error("a read that should not wait has waited")
		}
		if err := read(ctx, 6*time.Minute); err == nil || !strings.Contains(err.Error(), "Service Unavailable") {
			t.Errorf("beyond --s3-timeout: got %v, want the store's answer", err)
		}
	})
}
