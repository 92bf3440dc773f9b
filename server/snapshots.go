package server

import (
	"context"

	"limpet/backup"
	"limpet/internal/finding"
	"limpet/internal/member/settings"
	"limpet/server/datadir"
	"limpet/wear"
)

// SnapshotsName is the folder of snapshots in a data directory.
const SnapshotsName = datadir.SnapshotsFolder

// snapshotSyncs counts the syncs for a snapshot. Each file and each renaming needs one.
const snapshotSyncs = 4

// newSnapshotKeeper returns what takes the scheduled snapshots, and a function that closes its bucket. If there is no schedule,
// the keeper is nil.
func (r *replica) newSnapshotKeeper() (keeper *backup.Keeper, closeBucket func(), err error) {
	defer func() { r.snapshots.Store(keeper) }()
	o := r.cfg.Snapshots
	schedule, err := backup.ParseSchedule(o.Schedule)
	if err != nil || schedule == nil {
		return nil, nil, err
	}
	cfg := backup.KeeperConfig{
		Schedule: schedule, Retention: o.Retention, Compress: o.Compress, Dir: settings.SnapshotDir(&r.cfg.Config),
		PublicKey: r.backupPublicKey, DataDir: r.cfg.DataDir,
		Series: func() string { return backup.Series(o.Name, r.local.Hello().Name, r.clusterID()) },
		Image:  r.store.InspectedImage,
		Wrote:  func(bytes int64) { r.wear.Add(wear.Snapshots, bytes, snapshotSyncs) },
		Position: func() backup.Position {
			return backup.Position{Revision: r.store.Rev(), Compacted: r.store.Floor(), Index: r.store.Applied()}
		},
		Leading: r.node.Leading, Logger: r.log.Logger,
		Done: func(out backup.Outcome) { // the keeper has logged the errors
			r.metrics.Snapshots.Note(out.Snapshot.Bytes, out.Err)
			if out.Err != nil {
				r.log.Keep(finding.SnapshotFailed, "the scheduled snapshot failed", "error", out.Err)
			} else {
				r.log.End(finding.SnapshotFailed)
			}
			if out.Advice != "" {
				r.log.Raise(finding.SnapshotBucket, out.Advice)
			} else if out.Err == nil {
				r.log.End(finding.SnapshotBucket)
			}
			if out.Cleanup != nil {
				r.log.RaiseBriefly(finding.SnapshotFailed.For("cleanup"), backup.CleanupFailed, "error", out.Cleanup)
			} else if out.Err == nil {
				r.log.End(finding.SnapshotFailed.For("cleanup"))
			}
		},
	}
	if !o.S3.Given() {
		return backup.NewKeeper(cfg), func() {}, nil
	}
	bucket, err := backup.OpenBucket(o.S3)
	if err != nil {
		return nil, nil, err
	}
	cfg.Bucket = bucket
	return backup.NewKeeper(cfg), bucket.Close, nil
}

// backupPublicKey returns the public key of the backup, or "" if there is none. It may change while the member runs.
func (r *replica) backupPublicKey() string {
	key := r.cfg.Backup.PublicKey
	if shared := r.shared.Load(); shared != nil {
		key = shared.Key(key)
	}
	if known := r.node.Membership().Backup; known != nil && key == "" {
		return known.PublicKey
	}
	return key
}

// removeSnapshotLeftovers removes the temporary files that a crash during a snapshot has left in the data directory.
func (r *replica) removeSnapshotLeftovers() {
	if err := (backup.Dir{Path: r.cfg.DataDir}).Tidy(context.Background(), ""); err != nil {
		r.log.Warn(backup.CleanupFailed, "error", err)
	}
}
