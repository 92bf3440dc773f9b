package server

import (
	"context"
	"os"
	"sync/atomic"

	"limpet/archive"
	"limpet/backup"
	"limpet/cluster"
	"limpet/internal/disks"
	"limpet/internal/finding"
	"limpet/internal/invariants"
	"limpet/internal/member/sharedbackup"
	"limpet/internal/point"
	"limpet/internal/wait"
)

// journalBytes returns the size of the store's journal at the start. Without --backup, it keeps nothing until the
// member uses the settings of its cluster.
func journalBytes(b Backup) int64 {
	if b.Place == "" {
		return 1
	}
	return archive.JournalBytes
}

// continuousBackup ships the changes of a replica.
type continuousBackup struct {
	*replica
	running      atomic.Pointer[runningBackup] // nil: there is no backup
	own          sharedbackup.Settings
	lacksAnswers atomic.Bool // a member has not told its shared settings
	isInformed   atomic.Bool // since the start, another member has told them, or the owner has given an order

	sharedMu point.Mutex // held while the replica's shared settings change; guards isSaved
	isSaved  bool
}

// runningBackup is the backup with one set of settings.
type runningBackup struct {
	shipper *archive.Shipper // nil: the settings of the cluster do not work on this member
	state   func() archive.State
	plan    backupPlan
}

// state returns the zero value if there is no backup.
func (b *continuousBackup) state() archive.State {
	if r := b.running.Load(); r != nil {
		return r.state()
	}
	return archive.State{}
}

// start ships the backup of this member or of its cluster, from when the member serves until ctx ends.
func (b *continuousBackup) start(ctx context.Context) (err error) {
	b.metrics.WatchBackup(b.state)
	stored := sharedbackup.Load(&b.cfg.Config)
	b.own, b.isSaved = sharedbackup.OwnSettings(&b.cfg.Config), true
	if stored.Number == 0 || b.isRehearsalWith(stored) {
		stored = sharedbackup.State{Own: b.own}
		_ = stored.Save(&b.cfg.Config) // Load ignores a file that stays
	}
	b.shared.Store(&stored)
	var stop func()
	used, ready := b.plan(), make(chan struct{})
	if used.Place == "" || backup.FullPlace(used.Place, used.keys) != b.own.Place {
		stop = b.shipOrReport(ctx, used, ready)
	} else if stop, err = b.startShipper(ctx, used, ready); err != nil {
		return err
	}
	// Owner: lifecycle; ends when Stop cancels ctx.
	b.life.wg.Go(func() {
		if wait.For(ctx.Done(), b.life.serving) {
			b.follow(ctx, used, stop, ready)
		}
	})
	return nil
}

// startShipper ships with these settings from when ready is closed, until ctx ends or stop is called. stop waits for
// the end. ready must not be closed before the member serves: until then, the cluster's ID may change.
func (b *continuousBackup) startShipper(
	ctx context.Context, o backupPlan, ready <-chan struct{},
) (stop func(), _ error) {
	key, err := archive.ParsePublicKey(o.PublicKey)
	if err != nil {
		return nil, err
	}
	place, err := backup.OpenObjects(o.Place, o.keys)
	if err != nil {
		return nil, err
	}
	b.store.Journal().Resize(archive.JournalBytes)
	ctx, cancel := context.WithCancel(ctx)
	disk := new(atomic.Value) // the disks.Place at the last check
	onDataDisk := func() bool { return disk.Load() == disks.SameDisk }
	checkDisk := func() {
		// Owner: none; ends when the file system answers. Stop does not wait, since a mount may hang.
		go b.checkDisk(ctx, o.Place, disk)
	}
	fullPlace := backup.FullPlace(o.Place, o.keys)
	needsKey := func() bool {
		known := b.node.Membership().Backup
		return known != nil && known.Place == fullPlace && known.PublicKey != "" && known.PublicKey != o.PublicKey
	}
	shipper := archive.NewShipper(archive.Config{
		Place: place, Key: key, Interval: o.Interval, Generation: o.Generation, Retention: o.Retention,
		WantsFiles: len(b.cfg.Backup.Include) > 0 || b.cfg.K3s && o.PublicKey != "",
		FullPlace:  fullPlace, FromCluster: o.fromCluster, NeedsKey: needsKey,
		IsNew:  !b.cfg.Identity.InCluster() && b.cfg.Identity.Backup.From == "",
		OnList: checkDisk, OnDataDisk: onDataDisk,
		Name: b.cfg.ClusterName, Lineage: archive.Lineage(b.dir.Identity().Backup),
		SaveLineage: func() error { return b.saveLineage(o.Backup) },
		Store:       b.store, Member: b.self, Cluster: b.clusterID, Leading: b.node.Leading,
		Alone:   func() bool { return len(b.node.Membership().Boards()) == 1 },
		CatchUp: b.node.ReadIndex, Others: b.others, Settings: b.settings(o), Logger: b.log.Logger,
	})
	b.running.Store(&runningBackup{shipper, shipper.State, o})
	b.reportLineage(o.Backup, shipper.Lineage())
	checkDisk()
	done := make(chan struct{})
	// Owner: lifecycle; ends with ctx.
	b.life.wg.Go(func() {
		defer close(done)
		defer place.Close()
		if wait.For(ctx.Done(), ready) {
			invariants.Equal("the member serves when it ships", wait.IsClosed(b.life.serving), true)
			shipper.Run(ctx)
		}
	})
	return func() {
		cancel()
		<-done
	}, nil
}

// checkDisk updates last. It keeps a finding until the backup's folder is known to be on another disk, or ctx ends.
func (b *continuousBackup) checkDisk(ctx context.Context, folder string, last *atomic.Value) {
	locate := func() disks.Place {
		if _, err := os.Stat(folder); err != nil || ctx.Err() != nil {
			return disks.Elsewhere // it is a bucket, or the shipper reports the error
		}
		return disks.Of(folder).Compare(disks.Of(b.cfg.DataDir))
	}
	place := locate()
	if last.Swap(place) == place || place == disks.Elsewhere {
		return
	}
	kind := finding.BackupOnDataDisk
	text := "is on the same disk as the data, and would be lost with it: mount another disk there"
	switch place {
	case disks.InMemory:
		kind, text = finding.BackupInMemory, "is in memory, and is lost when the machine stops"
	case disks.Unknown:
		kind, text = unknownDiskKind(folder), unknownDiskText
	}
	b.log.Raise(kind, "the backup "+text, "folder", folder)
	b.log.EndWhen(kind, func() bool {
		b.checkDisk(ctx, folder, last)
		return last.Load() != place
	})
}

func (b *continuousBackup) others(ctx context.Context) map[uint64]archive.State {
	states := make(map[uint64]archive.State)
	for id, d := range b.local.DescribeOthers(ctx) {
		if d.Backup != nil {
			states[id] = archive.State(*d.Backup)
		}
	}
	return states
}

// report returns nil if the member has no backup.
func (b *continuousBackup) report() *cluster.BackupReport {
	running := b.running.Load()
	if running == nil {
		return nil
	}
	return new(cluster.BackupReport(running.state()))
}
