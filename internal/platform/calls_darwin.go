package platform

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"limpet/internal/point"
)

// Constants of the kernel. A flag that macOS lacks is 0.
const (
	GetTerminal         = unix.TIOCGETA
	SetTerminal         = unix.TIOCSETA
	FlushAndSetTerminal = unix.TIOCSETAF
	OpenPathOnly        = 0
	NoAccessTime        = 0
	SocketCloseOnExec   = 0
	MountReadOnly       = unix.MNT_RDONLY
	ErrFileSystemDamage = unix.EIO
	AckTimeout          = unix.TCP_RXT_CONNDROPTIME
	AckTimeoutUnit      = time.Second
	MaxSocketPath       = 103
)

// SyncData uses F_FULLFSYNC, as package os does. After fsync, the data would still be in the disk's cache.
func SyncData(f *os.File) error { return point.Synced(f.Fd(), point.File, f.Sync()) }

// SyncFileSystem syncs all file systems, and then empties the cache of the disk of f.
func SyncFileSystem(f *os.File) error {
	return point.Synced(f.Fd(), point.FileSystem, errors.Join(unix.Sync(), f.Sync()))
}

// WriteBack does nothing. The next sync writes the pages.
func WriteBack(*os.File, int64, int64) error { return nil }

// Send does nothing, as WriteBack.
func Send(*os.File, int64, int64) error { return nil }

// DropCache does nothing, so a check may read the cache instead of the disk.
func DropCache(*os.File, int64, int64) {}

// StopReadAhead does nothing.
func StopReadAhead(*os.File) {}

// Allocate writes zeros.
func Allocate(f *os.File, size int64) error {
	_, err := f.WriteAt(make([]byte, size), 0)
	return err
}

// RenameNew is as on Linux.
func RenameNew(from, to string) error { return unix.RenamexNp(from, to, unix.RENAME_EXCL) }

// IsFAT returns false.
func IsFAT(string) bool { return false }

// Created is as on Linux.
func Created(path string) int64 {
	var st unix.Stat_t
	_ = unix.Stat(path, &st)
	return st.Btim.Nano()
}

// ShortPath makes a symbolic link. It is in /tmp, since $TMPDIR is long.
func ShortPath(folder string) (path string, done func(), err error) {
	folder, err = filepath.Abs(folder)
	if err != nil {
		return "", nil, err
	}
	path = "/tmp/limpet-" + rand.Text()
	return path, func() { _ = os.Remove(path) }, os.Symlink(folder, path)
}

// SecretFile fails. Only etcdctl needs it, for an installed member. A path in /dev/fd could be read only once.
func SecretFile([]byte) (path string, err error) {
	return "", errors.New("macOS has no files in memory; give --cacert, --cert and --key")
}

// UseFilesAs does nothing.
func UseFilesAs(int, int) {}

// EndWithParent returns no attributes.
func EndWithParent() *syscall.SysProcAttr { return nil }

// MemoryBytes is as on Linux.
func MemoryBytes() uint64 {
	bytes, _ := unix.SysctlUint64("hw.memsize")
	return bytes
}

// UptimeSeconds returns 0.
func UptimeSeconds() int64 { return 0 }

// RelaxTimers does nothing.
func RelaxTimers() {}

func packetsOfSocket(int) Packets { return Packets{} }

func flightOfSocket(int) (Flight, bool) { return Flight{}, false }
