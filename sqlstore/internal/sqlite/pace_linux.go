package sqlite

import (
	"golang.org/x/sys/unix"
	"modernc.org/libc"
	sqlite3 "modernc.org/sqlite/lib"
)

// writeBack waits until the disk has taken what the last call has sent, and sends what was written since, from an
// offset on. It syncs nothing. The kernel reports an error of the disk only once, so the next sync would miss it.
func writeBack(fd int, from int64) int32 {
	switch unix.SyncFileRange(fd, from, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE) {
	case nil, unix.ENOSYS, unix.EPERM, unix.EINVAL: // a sandbox may lack the call
		return sqlite3.SQLITE_OK
	case unix.ENOSPC:
		return sqlite3.SQLITE_FULL
	}
	return sqlite3.SQLITE_IOERR_WRITE
}

// syncData syncs the WAL with fdatasync. The first block of a transaction also has the end of the previous one. With
// fsync or writeBack, f2fs moves that block, and a power cut can leave its new address without its content.
func syncData(tls *libc.TLS, file uintptr, flags int32) int32 {
	f := cast[*sqlite3.TunixFile](file)
	if unix.Fdatasync(int(f.Fh)) != nil {
		return sqlite3.SQLITE_IOERR_FSYNC
	}
	if f.FctrlFlags&sqlite3.UNIXFILE_DIRSYNC != 0 { // SQLite's first sync includes the folder
		return callEmpty(tls, file, bufferOf(file).fsync, flags)
	}
	return sqlite3.SQLITE_OK
}
