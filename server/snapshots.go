package server

import (
	"context"
	"path/filepath"

	"limpet/backup"
	"limpet/server/datadir"
)

// SnapshotsName is the folder of snapshots in a data directory.
const SnapshotsName = datadir.SnapshotsFolder

// snapshotDir returns the folder of this member's snapshots.
func (c *Config) snapshotDir() string {
	if c.Snapshots.Dir != "" {
		return c.Snapshots.Dir
	}
	return filepath.Join(c.DataDir, SnapshotsName)
}

// newSnapshotKeeper returns what takes the scheduled snapshots, and a function that closes its bucket. If there is no schedule,
// the keeper is nil.
func (s *Server) newSnapshotKeeper() (keeper *backup.Keeper, closeBucket func(), err error) {
	o := s.cfg.Snapshots
	schedule, err := backup.ParseSchedule(o.Schedule)
	if err != nil || schedule == nil {
		return nil, nil, err
	}
	cfg := backup.KeeperConfig{
		Schedule: schedule, Retention: o.Retention, Compress: o.Compress, Dir: backup.Dir{Path: s.cfg.snapshotDir()},
		PublicKey: s.backupPublicKey, DataDir: s.cfg.DataDir,
		Series: func() string { return backup.Series(o.Name, s.local.Hello().Name, s.clusterID()) },
		Source: backup.ImageSource(s.store.Image),
		Position: func() backup.Position {
			return backup.Position{Revision: s.store.Rev(), Compacted: s.store.Floor(), Index: s.store.Applied()}
		},
		Leading: s.node.Leading, Logger: s.log,
		Done: func(r backup.Outcome) { // the keeper has logged the errors
			s.metrics.Snapshots.Note(r.Snapshot.Bytes, r.Err)
			s.countSnapshot(r)
			if r.Err != nil {
				s.notices.Add("snapshot", "the scheduled snapshot failed", "error", r.Err)
			}
			if r.Advice != "" {
				s.warn("snapshot bucket", r.Advice)
			} else if r.Err == nil {
				s.notices.Resolve("snapshot bucket")
			}
			if r.Cleanup != nil {
				s.notices.Add("snapshot cleanup", backup.CleanupFailed, "error", r.Cleanup)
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
func (s *Server) backupPublicKey() string {
	if known := s.node.Membership().Backup; known != nil && s.cfg.Backup.PublicKey == "" {
		return known.PublicKey
	}
	return s.cfg.Backup.PublicKey
}

// removeSnapshotLeftovers removes the temporary files that a crash during a snapshot has left in the data directory.
func (s *Server) removeSnapshotLeftovers() {
	if err := (backup.Dir{Path: s.cfg.DataDir}).Tidy(context.Background(), ""); err != nil {
		s.log.Warn(backup.CleanupFailed, "error", err)
	}
}
