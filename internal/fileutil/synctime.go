package fileutil

import (
	"os"
	"time"

	"limpet/internal/point"
)

// maxSyncTime is the longest time for which the SD specification lets a sound card stay busy.
const maxSyncTime = 500 * time.Millisecond

// SyncTime measures one synced write in a directory, for time limits that must grow on slow disks. It returns at most
// half a second, and 0 if the directory cannot be written.
func SyncTime(dir string) time.Duration {
	f, err := os.CreateTemp(dir, ".sync-") // on ext4, a sync of the unchanged directory would not reach the disk
	if err != nil {
		return 0
	}
	defer func() { _ = f.Close() }()
	_ = os.Remove(f.Name()) // first, so that a crash leaves no file

	began := time.Now()
	if _, err := f.Write([]byte{1}); err != nil || point.Sync(f) != nil {
		return 0
	}
	return min(time.Since(began), maxSyncTime)
}
