package damage

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// disk identifies the disk on which damage was last found, so that the warning ends when that is replaced. A copy of
// the files changes Created. A copy of the whole card changes only Serial.
type disk struct {
	Created int64  `json:"created,omitempty"` // birth of the data directory, in Unix nanoseconds; 0 if unknown
	Folder  string `json:"folder"`            // of the damaged file, which may be on another disk than the directory
	Serial  string `json:"serial,omitempty"`  // of the device that has Folder; empty if unknown
}

// blockDevices has a link for each block device, named by its numbers. Tests replace it.
var blockDevices = "/sys/dev/block"

func identifyDisk(dataDir, folder string) disk {
	d := disk{Folder: folder, Serial: serialOf(folder)}
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, dataDir, 0, unix.STATX_BTIME, &st)
	if err == nil && st.Mask&unix.STATX_BTIME != 0 {
		d.Created = st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
	}
	return d
}

// isReplaced reports whether the files are known to be on another disk now.
func (d disk) isReplaced(dataDir string) bool {
	now := identifyDisk(dataDir, d.Folder)
	isCopy := d.Created != 0 && now.Created != 0 && d.Created != now.Created
	isOtherDevice := d.Serial != "" && now.Serial != "" && d.Serial != now.Serial
	return isCopy || isOtherDevice
}

// serialOf returns the number that the maker has given to the device of a folder; empty if the kernel has none.
func serialOf(folder string) string {
	var st unix.Stat_t
	if unix.Stat(folder, &st) != nil {
		return ""
	}
	device := fmt.Sprintf("%s/%d:%d/", blockDevices, unix.Major(uint64(st.Dev)), unix.Minor(uint64(st.Dev)))
	if _, err := os.Stat(device + "partition"); err == nil {
		device += "../" // the kernel follows the link first; filepath.Join would not
	}
	for _, name := range []string{"device/cid", "device/wwid", "device/serial", "serial"} { // SD, SCSI, NVMe, virtio
		data, _ := os.ReadFile(device + name)
		if serial := strings.TrimSpace(string(data)); serial != "" {
			return strings.ToValidUTF8(serial, "?") // as JSON keeps it
		}
	}
	return ""
}
