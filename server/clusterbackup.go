package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"limpet/archive"
	"limpet/internal/member/settings"
	"limpet/internal/wait"
	"limpet/txn"
)

// The cluster remembers the settings of its backup, so that the backup does not end silently with the last member
// that has --backup. Members with that setting report it; all others use what the cluster remembers. A member with
// --backup always ships, whatever the cluster remembers.

// rememberRetry is the pause after the cluster has not taken the settings of the backup.
const rememberRetry = time.Second

// reportSettings makes the cluster remember this member's settings, until ctx ends. It replaces other settings only
// once after the start, so that members with different ones do not take turns. It never drops the key of a place.
// It calls tried after each attempt.
func (b *continuousBackup) reportSettings(ctx context.Context, tried func()) {
	own := settings.RecordOfBackup(b.cfg.Backup, b.cfg.Snapshots.S3)
	for mayReplace := true; ctx.Err() == nil; {
		known := b.node.Membership().Backup
		dropsKey := known != nil && known.Place == own.Place && known.PublicKey != "" && own.PublicKey == ""
		replaces := mayReplace && !dropsKey && !reflect.DeepEqual(known, own)
		var err error
		if known == nil || replaces {
			_, err = b.node.Propose(ctx, own)
		}
		tried()
		var retry <-chan time.Time
		if err == nil {
			mayReplace = false
		} else {
			retry = time.After(rememberRetry)
		}
		select {
		case <-ctx.Done():
		case <-retry:
		case <-b.membersChanged:
		}
	}
}

// followCluster ships with the settings that the cluster remembers, until ctx ends.
func (b *continuousBackup) followCluster(ctx context.Context) {
	var used *txn.Backup
	stop := func() {}
	for ctx.Err() == nil {
		if known := b.node.Membership().Backup; !reflect.DeepEqual(known, used) {
			stop()
			used, stop = known, b.shipForCluster(ctx, known)
		}
		wait.For(ctx.Done(), b.membersChanged)
	}
}

// shipForCluster starts to ship with the settings of the cluster, which may be nil. stop waits for the end.
func (b *continuousBackup) shipForCluster(ctx context.Context, remembered *txn.Backup) (stop func()) {
	if remembered == nil {
		b.log.Info("the continuous backup was ended")
		b.running.Store(nil)
		b.reportLineage(Backup{}, archive.Lineage{})
		return func() {}
	}
	b.log.Info("this member has no --backup, and uses the settings of its cluster; limpet backup end ends that",
		"place", remembered.Place)
	o := settings.BackupOfRecord(remembered)
	o.PublicKey = cmp.Or(b.cfg.Backup.PublicKey, o.PublicKey) // a member with a key ships nothing in clear
	stop, err := b.startShipper(ctx, o, b.life.serving)
	if err == nil {
		return stop
	}
	b.log.Error("this member cannot ship the backup of its cluster", "error", err)
	since := time.Now()
	b.running.Store(&runningBackup{state: func() archive.State {
		return archive.State{
			Place: remembered.Place, FullPlace: remembered.Place, FromCluster: true, Error: err.Error(),
			IntervalMs: remembered.IntervalMs, GenerationMs: remembered.GenerationMs,
			LagMs: max(time.Since(since).Milliseconds(), 1), Isolated: true,
		}
	}})
	return func() {}
}

// end makes the cluster forget its backup, unless a member that answers has --backup.
func (b *continuousBackup) end(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout*2/3) // the client must get the answer before its own timeout
	defer cancel()
	if err := b.node.ReadIndex(ctx); err != nil {
		return err
	}
	var owners []string
	for _, m := range b.local.Report(ctx).Members {
		if m.Backup != nil && !m.Backup.FromCluster {
			owners = append(owners, m.Name)
		}
	}
	if len(owners) > 0 {
		return fmt.Errorf("the backup goes on, since --backup is set on %s: remove it there, with the settings that need it "+
			"(limpet config set --unset backup --unset backup-include). Then restart limpet, and run this command again",
			strings.Join(owners, ", "))
	}
	if b.node.Membership().Backup == nil {
		return errors.New("this cluster has no continuous backup")
	}
	_, err := b.node.Propose(ctx, &txn.Backup{})
	return err
}
