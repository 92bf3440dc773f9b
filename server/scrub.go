package server

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"limpet/backup"
	"limpet/internal/damage"
	"limpet/internal/member/settings"
	"limpet/internal/wait"
	"limpet/server/datadir"
)

const (
	// scrubListTimeout is how long the scrub waits for the folder of snapshots, which may be on a network.
	scrubListTimeout = time.Minute
	// scrubStopTimeout is how long Stop waits for a scrub that hangs in that folder.
	scrubStopTimeout = 3 * time.Second
)

// runScrub reads and checks all files of the member once a week. It returns when ctx ends.
func (r *replica) runScrub(ctx context.Context, tokens *datadir.TokenStore) {
	scrub := &damage.Scrub{History: r.damage, Every: r.cfg.ScrubEvery}
	scrub.Parts = func(ctx context.Context) []damage.Part {
		database := damage.Part{
			Files: []string{r.dir.Database(), r.dir.Database() + "-wal"},
			Check: func(ctx context.Context) error { return r.store.CheckSlowly(ctx, scrub.Pause) },
		}
		small := damage.Part{
			Files: datadir.SmallFiles(r.dir.Path()),
			Check: func(context.Context) error { return r.dir.MendFromMemory(r.damage, tokens, r.cfg.Authority) },
		}
		log := damage.Part{Files: damage.FilesIn(r.dir.RaftLog()), Check: r.node.CheckLog}
		return append([]damage.Part{small, log, database}, r.snapshotParts(ctx)...)
	}
	done := make(chan struct{})
	// Owner: this call; ends with ctx, or later with a call of a mount that hangs. It then checks nothing more.
	go func() {
		defer close(done)
		scrub.Run(ctx)
	}()
	<-ctx.Done()
	wait.Sleep(done, scrubStopTimeout)
}

// snapshotParts returns a part for each snapshot of this member in its folder, which other members may share.
func (r *replica) snapshotParts(ctx context.Context) (parts []damage.Part) {
	ctx, cancel := context.WithTimeout(ctx, scrubListTimeout)
	defer cancel()
	folder := settings.SnapshotDir(&r.cfg.Config)
	all, err := folder.List(ctx)
	if err != nil {
		return []damage.Part{{Check: func(context.Context) error { return err }}}
	}
	own := backup.Series("", r.local.Hello().Name, r.clusterID())
	all = slices.DeleteFunc(all, func(s backup.Snapshot) bool { return !strings.HasSuffix(s.Series, own) })
	for _, s := range all {
		parts = append(parts, damage.Part{Files: []string{s.Location}, Check: func(ctx context.Context) error {
			return r.checkSnapshot(ctx, folder, s)
		}})
	}
	return parts
}

// checkSnapshot compares the hash. The rows were checked when the snapshot was taken, and checking them again would
// write an unpacked copy to the card.
func (r *replica) checkSnapshot(ctx context.Context, folder backup.Dir, s backup.Snapshot) error {
	err := folder.Verify(ctx, s)
	if errors.Is(err, backup.ErrNoSnapshot) {
		return nil // it was pruned meanwhile
	}
	if errors.Is(err, backup.ErrDamaged) || damage.IsReadError(err) {
		r.damage.Found(s.Location, err)
	}
	return err
}
