package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"limpet/archive"
	"limpet/backup"
	"limpet/cluster"
)

// Backup has the settings of the continuous backup. A bucket has the endpoint and the keys of Snapshots.S3.
type Backup struct {
	Place      string        // a folder or s3://bucket/folder; empty: there is no backup
	Interval   time.Duration // a change is shipped within this time
	Generation time.Duration // how often all data is shipped again
	Retention  int           // number of generations to keep
	PublicKey  string        // empty: no encryption
	Include    []string      // files and folders that limpet backup send-files hands over
}

const (
	minBackupInterval   = 100 * time.Millisecond
	minBackupGeneration = time.Second
)

// checkBackups checks the settings of snapshots and of the continuous backup, which share those of S3.
func (c *Config) checkBackups() error {
	snapshots := c.Snapshots
	if backup.IsBucket(c.Backup.Place) && !snapshots.S3.Given() {
		snapshots.S3 = backup.S3{Folder: snapshots.S3.Folder} // the keys are for the backup alone
	}
	if err := c.Backup.check(c.Snapshots.S3); err != nil {
		return err
	}
	return snapshots.check()
}

func (b Backup) check(keys backup.S3) error {
	if _, err := archive.ParsePublicKey(b.PublicKey); err != nil {
		return err
	}
	switch {
	case b.Place == "" && (b.PublicKey != "" || len(b.Include) > 0):
		return errors.New("--backup-public-key and --backup-include need --backup; they do not apply to snapshots")
	case b.Place == "":
		return nil
	case b.Interval < minBackupInterval:
		return fmt.Errorf("--backup-interval is %v, want %v or more", b.Interval, minBackupInterval)
	case b.Generation < minBackupGeneration:
		return fmt.Errorf("--backup-generation is %v, want %v or more", b.Generation, minBackupGeneration)
	case b.Retention < 1:
		return fmt.Errorf("--backup-retention is %d, want 1 or more generations", b.Retention)
	case len(b.Include) > 0 && b.PublicKey == "":
		return archive.ErrFilesNeedKey
	}
	for _, path := range b.Include {
		if !filepath.IsAbs(path) {
			return fmt.Errorf("--backup-include has %q, want paths that begin with /", path)
		}
	}
	if err := backup.CheckPlace(b.Place, keys); err != nil {
		return fmt.Errorf("--backup: %w", err)
	}
	return nil
}

// journalBytes returns the size of the store's journal.
func (b Backup) journalBytes() int64 {
	if b.Place == "" {
		return 0
	}
	return archive.JournalBytes
}

// startBackup ships the backup, if there is one, from when the member serves until ctx ends.
func (s *Server) startBackup(ctx context.Context) error {
	o := s.cfg.Backup
	if o.Place == "" {
		return nil
	}
	key, err := archive.ParsePublicKey(o.PublicKey)
	if err != nil {
		return err
	}
	place, err := backup.OpenObjects(o.Place, s.cfg.Snapshots.S3)
	if err != nil {
		return err
	}
	s.shipper = archive.NewShipper(archive.Config{
		Place: place, Key: key, Interval: o.Interval, Generation: o.Generation, Retention: o.Retention, WantsFiles: len(o.Include) > 0,
		Store: s.store, Member: s.dir.Identity().Member(), Cluster: s.clusterID, Leading: s.node.Leading,
		Alone:   func() bool { return len(s.node.Membership().Boards()) == 1 },
		CatchUp: s.node.ReadIndex, Others: s.otherBackups, Logger: s.log,
	})
	s.metrics.WatchBackup(s.shipper.State)
	// Owner: Server; ends when the file system answers. Stop does not wait, since a mount may hang.
	go s.warnOfBackupOnSameDisk()
	// Owner: Server; ends when Stop cancels ctx.
	s.wg.Go(func() {
		defer place.Close()
		select {
		case <-s.serving: // the cluster's ID does not change any more
			s.shipper.Run(ctx)
		case <-ctx.Done():
		}
	})
	return nil
}

func (s *Server) warnOfBackupOnSameDisk() {
	var place, data unix.Stat_t
	if unix.Stat(s.cfg.Backup.Place, &place) == nil && unix.Stat(s.cfg.DataDir, &data) == nil && place.Dev == data.Dev {
		s.warn("backup disk", "the backup is on the same disk as the data, and would be lost with it: mount another disk there", "folder", s.cfg.Backup.Place)
	}
}

func (s *Server) otherBackups(ctx context.Context) map[uint64]archive.State {
	states := make(map[uint64]archive.State)
	for id, d := range s.local.DescribeOthers(ctx) {
		if d.Backup != nil {
			states[id] = archive.State(*d.Backup)
		}
	}
	return states
}

// backupReport returns nil if the member has no backup.
func (s *Server) backupReport() *cluster.BackupReport {
	if !s.isBuilt() || s.shipper == nil {
		return nil
	}
	r := cluster.BackupReport(s.shipper.State())
	return &r
}

// adminFiles takes the files of --backup-include, which the member itself may not read.
func (s *Server) adminFiles(w http.ResponseWriter, r *http.Request) {
	s.adminAction(func(ctx context.Context) error {
		sealed, err := io.ReadAll(http.MaxBytesReader(w, r.Body, archive.MaxBundleBytes))
		if err != nil {
			return err
		}
		version, err := strconv.ParseUint(r.URL.Query().Get("version"), 10, 64)
		switch {
		case err != nil:
			return err
		case !s.hasCaughtUp():
			return errInNoCluster
		case s.shipper == nil:
			return errors.New("the member runs without --backup: restart it with its new settings")
		}
		ctx, cancel := context.WithTimeout(ctx, adminTimeout*5/6) // the client must get the answer before its own timeout
		defer cancel()
		return s.shipper.StoreFiles(ctx, sealed, version)
	})(w, r)
}
