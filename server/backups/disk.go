package backups

import (
	"context"
	"os"
	"sync/atomic"

	"limpet/internal/disks"
	"limpet/internal/finding"
)

const unknownDiskText = "may share a disk with the data: limpet cannot identify the disk of one of the two directories"

// unknownDiskKind is a warning for copies in a container's own files, or in a root that may be in memory.
func unknownDiskKind(folder string) finding.Kind {
	if disks.Of(folder).FileSystem == "overlay" {
		return finding.BackupDiskUnknown.At(finding.Warning)
	}
	return finding.BackupDiskUnknown
}

// checkDisk updates last. It keeps a finding until the backup's folder is known to be on another disk, or ctx ends.
// If the folder cannot be found, the last result stays, and the shipper reports the error.
func (b *Runner) checkDisk(ctx context.Context, folder string, last *atomic.Value) {
	place := disks.Elsewhere
	if ctx.Err() == nil {
		if _, err := os.Stat(folder); err != nil { // also for a bucket
			return
		}
		place = disks.Of(folder).Compare(disks.Of(b.Settings.DataDir))
	}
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
	b.Log.Raise(kind, "the backup "+text, "folder", folder)
	b.Log.EndWhen(kind, func() bool {
		b.checkDisk(ctx, folder, last)
		return last.Load() != place
	})
}

// HasSnapshotElsewhere reports whether a snapshot is on another disk than the data. It also returns true if the
// snapshot's disk is unknown, and then a finding that says so.
func (b *Runner) HasSnapshotElsewhere() (bool, finding.List) {
	keeper, c := b.snapshots.Load(), b.Settings
	if keeper == nil {
		return false, nil
	}
	inFolder, inBucket := keeper.HasSnapshot()
	if inBucket || !inFolder || c.Snapshots.Dir == "" {
		return inBucket, nil
	}
	place := disks.Of(c.Snapshots.Dir).Compare(disks.Of(c.DataDir))
	if place == disks.Unknown {
		text := "The snapshots of " + finding.ThisMember + " " + unknownDiskText + "."
		return true, finding.List{unknownDiskKind(c.Snapshots.Dir).New(text)}
	}
	return place == disks.Elsewhere, nil
}
