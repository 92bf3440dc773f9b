package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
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
	hasOthers := len(c.Join) > 0 || c.Discover || c.BootstrapExpect > 1 || strings.Contains(c.InitialCluster, ",")
	mayUseClusterBackup := c.Backup.Place == "" && hasOthers
	if (backup.IsBucket(c.Backup.Place) || mayUseClusterBackup) && !snapshots.S3.Given() {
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
	case b.Place == "" && len(b.Include) > 0:
		return errors.New("--backup-include needs --backup; it does not apply to snapshots")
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

// journalBytes returns the size of the store's journal at the start. Without --backup, it keeps nothing until the
// member uses the settings of its cluster.
func (b Backup) journalBytes() int64 {
	if b.Place == "" {
		return 1
	}
	return archive.JournalBytes
}

// continuousBackup is the part of a Server that ships the backup.
type continuousBackup struct {
	running        atomic.Pointer[runningBackup] // nil: there is no backup
	membersChanged chan struct{}                 // of capacity 1; the settings of the cluster may have changed
	onDataDisk     atomic.Bool                   // at the last check, the place was on the disk of the data
}

// runningBackup is the backup with one set of settings.
type runningBackup struct {
	shipper *archive.Shipper // nil: the settings of the cluster do not work on this member
	state   func() archive.State
}

func (b *continuousBackup) wake() {
	select {
	case b.membersChanged <- struct{}{}:
	default:
	}
}

// state returns the zero value if there is no backup.
func (b *continuousBackup) state() archive.State {
	if r := b.running.Load(); r != nil {
		return r.state()
	}
	return archive.State{}
}

// startBackup ships the backup of this member or of its cluster, from when the member serves until ctx ends.
func (s *Server) startBackup(ctx context.Context) error {
	s.metrics.WatchBackup(s.backup.state)
	if s.cfg.Backup.Place == "" {
		// Owner: Server; ends when Stop cancels ctx.
		s.wg.Go(func() { s.followClusterBackup(ctx) })
		return nil
	}
	// The report comes first. During the first base, it would make the revisions up to the next segment a gap.
	reported := make(chan struct{})
	if _, err := s.startShipper(ctx, s.cfg.Backup, reported); err != nil {
		return err
	}
	// Owner: Server; ends when Stop cancels ctx.
	s.wg.Go(func() {
		if awaitClosed(ctx, s.serving) {
			s.reportBackup(ctx, sync.OnceFunc(func() { close(reported) }))
		}
	})
	return nil
}

// awaitClosed returns true when c is closed, and false if ctx ends first.
func awaitClosed(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// startShipper ships with these settings from when ready is closed, until ctx ends or stop is called. stop waits for
// the end. ready must not be closed before the member serves: until then, the cluster's ID may change.
func (s *Server) startShipper(ctx context.Context, o Backup, ready <-chan struct{}) (stop func(), _ error) {
	key, err := archive.ParsePublicKey(o.PublicKey)
	if err != nil {
		return nil, err
	}
	place, err := backup.OpenObjects(o.Place, s.cfg.Snapshots.S3)
	if err != nil {
		return nil, err
	}
	s.store.Journal().Resize(archive.JournalBytes)
	checkDisk := func() {
		// Owner: Server; ends when the file system answers. Stop does not wait, since a mount may hang.
		go s.checkBackupDisk(o.Place)
	}
	fullPlace := backup.FullPlace(o.Place, s.cfg.Snapshots.S3)
	needsKey := func() bool {
		known := s.node.Membership().Backup
		return known != nil && known.Place == fullPlace && known.PublicKey != ""
	}
	shipper := archive.NewShipper(archive.Config{
		Place: place, Key: key, Interval: o.Interval, Generation: o.Generation, Retention: o.Retention, WantsFiles: len(o.Include) > 0,
		FullPlace: fullPlace, FromCluster: s.cfg.Backup.Place == "", NeedsKey: needsKey,
		IsNew: !s.cfg.identity.InCluster(), OnList: checkDisk, OnDataDisk: s.backup.onDataDisk.Load,
		Store: s.store, Member: s.dir.Identity().Member(), Cluster: s.clusterID, Leading: s.node.Leading,
		Alone:   func() bool { return len(s.node.Membership().Boards()) == 1 },
		CatchUp: s.node.ReadIndex, Others: s.otherBackups, Settings: s.settingsForBackup(o), Logger: s.log,
	})
	s.backup.running.Store(&runningBackup{shipper, shipper.State})
	checkDisk()
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	// Owner: Server; ends with ctx.
	s.wg.Go(func() {
		defer close(done)
		defer place.Close()
		if awaitClosed(ctx, ready) {
			shipper.Run(ctx)
		}
	})
	return func() {
		cancel()
		<-done
	}, nil
}

// checkBackupDisk warns while a folder for the backup is on the disk of the data.
func (s *Server) checkBackupDisk(folder string) {
	var place, data unix.Stat_t
	same := unix.Stat(folder, &place) == nil && unix.Stat(s.cfg.DataDir, &data) == nil && place.Dev == data.Dev
	before := s.backup.onDataDisk.Swap(same)
	switch {
	case same && !before:
		s.warn("backup disk", "the backup is on the same disk as the data, and would be lost with it: mount another disk there", "folder", folder)
	case !same:
		s.notices.Resolve("backup disk")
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
	running := s.backup.running.Load()
	if !s.isBuilt() || running == nil {
		return nil
	}
	r := cluster.BackupReport(running.state())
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
		running := s.backup.running.Load()
		switch {
		case err != nil:
			return err
		case !s.hasCaughtUp():
			return errInNoCluster
		case running == nil || running.shipper == nil:
			return errors.New("the member runs without --backup: restart it with its new settings")
		}
		ctx, cancel := context.WithTimeout(ctx, adminTimeout*5/6) // the client must get the answer before its own timeout
		defer cancel()
		return running.shipper.StoreFiles(ctx, sealed, version)
	})(w, r)
}
