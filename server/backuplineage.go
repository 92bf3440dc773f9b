package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"limpet/archive"
	"limpet/backup"
	"limpet/internal/finding"
	"limpet/internal/shell"
	"limpet/server/datadir"
)

// backupAnswerTimeout is how long the place of the backup may delay a start.
const backupAnswerTimeout = 3 * time.Second

// compareWithBackup gives a sole member with old data its finding before it serves.
func (s *Server) compareWithBackup(ctx context.Context) error {
	b := s.services.backup
	running := b.running.Load()
	uploads := running != nil && running.shipper != nil && !running.plan.fromCluster
	if !uploads || !s.cfg.Identity.InCluster() || len(b.node.Membership().Boards()) > 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, backupAnswerTimeout)
	defer cancel()
	if err := running.shipper.Compare(ctx); err != nil {
		s.log.Info("the data will be compared with the backup when its destination is reachable", "error", err)
	}
	return nil
}

// saveLineage stores the lineage of the shipper of o, and updates its findings.
func (b *continuousBackup) saveLineage(o Backup) error {
	shipper := b.running.Load().shipper
	b.reportLineage(o, shipper.Lineage())
	return b.dir.Update(func(id *datadir.Identity) { id.Backup = datadir.Lineage(shipper.Lineage()) })
}

func (b *continuousBackup) reportLineage(o Backup, l archive.Lineage) {
	switch {
	case l.Left == "":
		b.log.End(finding.DataOlder)
		b.log.End(finding.SecondWriter)
	case l.IsOlder:
		place := backup.FullPlace(o.Place, b.cfg.Snapshots.S3)
		restore := shell.Line("limpet", "restore", "--place", place, "--cluster", l.Left)
		if b.cfg.Service.Name != "limpet" {
			restore += " --data-dir " + shell.Word(b.cfg.DataDir)
		}
		if o.PublicKey != "" {
			restore += " --recovery-key-file FILE"
		}
		b.log.Raise(finding.DataOlder.Run(restore), fmt.Sprintf("the backup %s has changes that this member lacks. "+
			"This member's disk is an old image or a clone, or loses writes. That backup is kept, "+
			"and new changes go to %s; limpet backup list shows whether there are newer backups", l.Left, l.Line))
	default:
		b.log.Raise(finding.SecondWriter, fmt.Sprintf("another node with the same IDs has written to the backup %s, "+
			"as happens with cloned disks. This cluster now has a backup of its own, %s", l.Left, l.Line))
	}
}

func (b *continuousBackup) acceptData(context.Context) error {
	running := b.running.Load()
	if running == nil || running.shipper == nil {
		return errors.New("nothing to accept: the member runs without --backup")
	}
	return running.shipper.Accept()
}
