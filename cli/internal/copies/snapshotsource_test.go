package copies

import (
	"context"
	"io"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/testtime"
)

// pausingMember sends a snapshot of three bytes, each after a pause.
type pausingMember struct {
	clientv3.Maintenance
	pause time.Duration
}

func (m pausingMember) SnapshotWithVersion(ctx context.Context) (*clientv3.SnapshotResponse, error) {
	r, w := io.Pipe()
	// Owner: the reader; ends with the last byte, or with ctx.
	go func() {
		for i := 0; i < 3 && ctx.Err() == nil; i++ {
			select {
			case <-ctx.Done():
			case <-time.After(m.pause):
				_, _ = w.Write([]byte{0})
			}
		}
		_ = w.CloseWithError(ctx.Err())
	}()
	return &clientv3.SnapshotResponse{Snapshot: r}, nil
}

func TestSnapshotTimeoutCountsOnlyTheMembersSilence(t *testing.T) {
	const patience = 10 * time.Second
	for _, c := range []struct {
		member, disk time.Duration
		fails        bool
	}{
		{member: patience * 9 / 10},
		{member: time.Second, disk: time.Minute},
		{member: patience * 11 / 10, fails: true},
	} {
		testtime.Simulate(t, func(t *testing.T) {
			member := &sourceMember{client: &clientv3.Client{Maintenance: pausingMember{pause: c.member}}}
			disk := writerFunc(func(p []byte) (int, error) {
				time.Sleep(c.disk)
				return len(p), nil
			})
			err := member.snapshotSource(patience)(t.Context(), func(int64) error { return nil }, disk)
			if (err != nil) != c.fails {
				t.Errorf("pauses %+v: got the error %v", c, err)
			}
		})
	}
}
