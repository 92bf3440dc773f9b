package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"limpet/backup"
	"limpet/backup/place"
	"limpet/internal/finding"
	"limpet/internal/shell"
	"limpet/server/datadir"
	"limpet/server/settings"
)

// backupAnswerTimeout is how long the place of the backup may delay a start.
const backupAnswerTimeout = 3 * time.Second

// Compare gives a sole member with old data its finding before it serves.
func (b *Runner) Compare(ctx context.Context) error {
	running := b.Running.Load()
	uploads := running != nil && running.shipper != nil && !running.Plan.fromCluster
	if !uploads || !b.Settings.Identity.InCluster() || len(b.Node().Membership().Boards()) > 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, backupAnswerTimeout)
	defer cancel()
	if err := running.shipper.Compare(ctx); err != nil {
		b.Log.Info("the data will be compared with the backup when its destination is reachable", "error", err)
	}
	return nil
}

// saveLineage stores the lineage of the shipper of o, and updates its findings.
func (b *Runner) saveLineage(o settings.Backup) error {
	shipper := b.Running.Load().shipper
	b.reportLineage(o, shipper.Lineage())
	return b.Dir.Update(func(id *datadir.Identity) { id.Backup = datadir.Lineage(shipper.Lineage()) })
}

func (b *Runner) reportLineage(o settings.Backup, l backup.Lineage) {
	switch {
	case l.Left == "":
		b.Log.End(finding.DataOlder)
		b.Log.End(finding.SecondWriter)
	case l.IsOlder:
		dest := place.FullPlace(o.Place, b.Settings.Snapshots.S3)
		restore := shell.Line("limpet", "restore", "--place", dest, "--cluster", l.Left)
		if b.Settings.Service.Name != "limpet" {
			restore += " --data-dir " + shell.Word(b.Settings.DataDir)
		}
		if o.PublicKey != "" {
			restore += " --recovery-key-file FILE"
		}
		b.Log.Raise(finding.DataOlder.Run(restore), fmt.Sprintf("the backup %s has changes that this member lacks. "+
			"This member's disk is an old image or a clone, or loses writes. That backup is kept, "+
			"and new changes go to %s; limpet backup list shows whether there are newer backups", l.Left, l.Line))
	default:
		b.Log.Raise(finding.SecondWriter, fmt.Sprintf("another node with the same IDs has written to the backup %s, "+
			"as happens with cloned disks. This cluster now has a backup of its own, %s", l.Left, l.Line))
	}
}

// AcceptData ends the findings data-older, second-writer and backup-lost.
func (b *Runner) AcceptData(context.Context) error {
	running := b.Running.Load()
	if running == nil || running.shipper == nil {
		return errors.New("nothing to accept: the member runs without --backup")
	}
	return running.shipper.Accept()
}
