package platform

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"limpet/internal/point"
)

// Constants of the kernel.
const (
	GetTerminal         = unix.TCGETS
	SetTerminal         = unix.TCSETS
	FlushAndSetTerminal = unix.TCSETSF
	OpenPathOnly        = unix.O_PATH
	NoAccessTime        = unix.O_NOATIME
	SocketCloseOnExec   = unix.SOCK_CLOEXEC
	MountReadOnly       = unix.ST_RDONLY
	ErrFileSystemDamage = unix.EUCLEAN
	AckTimeout          = unix.TCP_USER_TIMEOUT // an option of TCP
	AckTimeoutUnit      = time.Millisecond
	MaxSocketPath       = 107 // bytes, without the final 0 (unix(7))
)

// SyncData makes the data and the size of a file durable.
func SyncData(f *os.File) error { return SyncDescriptor(f.Fd()) }

// SyncDescriptor is SyncData for a file that SQLite has opened.
func SyncDescriptor(fd uintptr) error { return point.Synced(fd, point.File, unix.Fdatasync(int(fd))) }

// SyncFileSystem makes all changes on the file system of f durable.
func SyncFileSystem(f *os.File) error {
	return point.Synced(f.Fd(), point.FileSystem, unix.Syncfs(int(f.Fd())))
}

// WriteBack sends a part of f to the disk, and waits for that. It makes nothing durable. The kernel reports an error
// of the disk only once, so the next sync would not repeat the one that WriteBack returns.
func WriteBack(f *os.File, offset, size int64) error {
	return syncRange(f, offset, size, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
}

// Send is WriteBack, except that it waits only for what was sent before.
func Send(f *os.File, offset, size int64) error {
	return syncRange(f, offset, size, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
}

func syncRange(f *os.File, offset, size int64, flags int) error {
	switch err := unix.SyncFileRange(int(f.Fd()), offset, size, flags); err {
	case nil, unix.ENOSYS, unix.EPERM, unix.EINVAL: // a sandbox may lack the call
		return nil
	default:
		return &os.PathError{Op: "write", Path: f.Name(), Err: err}
	}
}

// DropCache asks the kernel to drop the clean pages of a part of f. Size 0 means up to the end.
func DropCache(f *os.File, offset, size int64) {
	_ = unix.Fadvise(int(f.Fd()), offset, size, unix.FADV_DONTNEED)
}

// StopReadAhead asks the kernel to read only the requested parts of f.
func StopReadAhead(f *os.File) { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) }

// Allocate makes an empty file occupy size bytes of its disk.
func Allocate(f *os.File, size int64) error { return unix.Fallocate(int(f.Fd()), 0, 0, size) }

// RenameNew renames a file, and returns fs.ErrExist if the new name exists. Not all file systems support it.
func RenameNew(from, to string) error {
	return unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
}

// IsFAT reports whether a folder is on FAT or exFAT.
func IsFAT(folder string) bool {
	var st unix.Statfs_t
	return unix.Statfs(folder, &st) == nil && (st.Type == unix.MSDOS_SUPER_MAGIC || st.Type == unix.EXFAT_SUPER_MAGIC)
}

// Created returns when a file was created, in Unix nanoseconds; 0 if that is unknown.
func Created(path string) int64 {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME, &st)
	if err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
}

// ShortPath returns a short path that leads to a folder, until the caller calls done.
func ShortPath(folder string) (path string, done func(), err error) {
	d, err := os.Open(folder)
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("/proc/self/fd/%d", d.Fd()), func() { _ = d.Close() }, nil
}

// SecretFile writes data into a file in memory, and returns its path. Only this process can read the file,
// which is gone when the process ends.
func SecretFile(data []byte) (path string, err error) {
	fd, err := unix.MemfdCreate("limpet", unix.MFD_CLOEXEC)
	if err != nil {
		return "", err
	}
	for len(data) > 0 {
		n, err := unix.Write(fd, data)
		if err != nil {
			return "", errors.Join(err, unix.Close(fd))
		}
		data = data[n:]
	}
	return fmt.Sprintf("/proc/self/fd/%d", fd), nil
}

// UseFilesAs makes file systems see another user in the calls of this thread, which must be root's. If that fails,
// they still see root.
func UseFilesAs(uid, gid int) {
	_ = unix.Setfsgid(gid)
	_ = unix.Setfsuid(uid)
	// Setfsuid has dropped root's rights on local files, such as certificates and the folder for temporary files.
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var caps [2]unix.CapUserData
	if unix.Capget(&header, &caps[0]) == nil {
		caps[0].Effective, caps[1].Effective = caps[0].Permitted, caps[1].Permitted
		_ = unix.Capset(&header, &caps[0])
	}
}

// EndWithParent returns the attributes of a child process that is killed when this process ends.
func EndWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

// MemoryBytes returns the memory of the machine; 0 if that is unknown.
func MemoryBytes() uint64 {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info)
	return uint64(info.Totalram) * uint64(info.Unit)
}

// UptimeSeconds returns for how long the machine has run; 0 if that is unknown.
func UptimeSeconds() int64 {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info)
	return int64(info.Uptime)
}

// packetsOfSocket reads struct tcp_info. It has Sent since Linux 4.6, and Needless since 4.19.
func packetsOfSocket(fd int) Packets {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return Packets{}
	}
	return Packets{Sent: int32(info.Data_segs_out), Resent: int32(info.Total_retrans), Needless: int32(info.Dsack_dups)}
}

// flightOfSocket reads struct tcp_info, which has the shortest round trip since Linux 4.6.
func flightOfSocket(fd int) (Flight, bool) {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil || info.Min_rtt == 0 {
		return Flight{}, false
	}

	unacknowledged, err := unix.IoctlGetUint32(fd, unix.SIOCOUTQ)
	return Flight{
		Unacknowledged:    int(unacknowledged),
		CongestionWindow:  int(info.Snd_cwnd * info.Snd_mss),
		RoundTrip:         time.Duration(info.Rtt) * time.Microsecond,
		ShortestRoundTrip: time.Duration(info.Min_rtt) * time.Microsecond,
	}, err == nil
}
