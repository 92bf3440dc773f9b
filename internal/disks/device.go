package disks

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"limpet/internal/platform"
)

// sectorBytes is the unit of /sys for every device (Documentation/block/stat.rst).
const sectorBytes = 512

// Device is a whole disk. A zero value in a field means that it is not known.
type Device struct {
	Name         string `json:"name"`
	Serial       string `json:"-"` // the number that its maker has given to it
	SizeBytes    int64  `json:"size_bytes"`
	WrittenBytes int64  `json:"written_bytes"` // by all programs, in Seconds
	Seconds      int64  `json:"seconds"`       // since the machine has started
	// WornPercent is how much of its life an eMMC has at least used. SD cards have no standard way to tell that.
	WornPercent int `json:"worn_percent"`
}

// IsCard reports whether d is an SD card or eMMC. A card in a USB reader looks like any other disk.
func (d Device) IsCard() bool { return strings.HasPrefix(d.Name, "mmcblk") }

// HasRunForADay reports whether WrittenBytes covers enough time for a daily rate.
func (d Device) HasRunForADay() bool { return d.Seconds >= 24*60*60 }

// String returns the name and the size, such as "mmcblk0 (32 GB)".
func (d Device) String() string { return fmt.Sprintf("%s (%.0f GB)", d.Name, float64(d.SizeBytes)/1e9) }

// MostWritten returns the disk of these folders that gets most writes for its size; a card, if there is one. It
// returns nil if the kernel counts the writes of none.
func MostWritten(folders []string) (found *Device) {
	for _, folder := range folders {
		for _, d := range Of(folder).Devices {
			if d.WrittenBytes > 0 && d.SizeBytes > 0 && d.wearsBefore(found) {
				found = &d
			}
		}
	}
	return found
}

func (d Device) wearsBefore(other *Device) bool {
	if other == nil || other.IsCard() != d.IsCard() {
		return other == nil || d.IsCard()
	}
	return float64(d.WrittenBytes)/float64(d.SizeBytes) > float64(other.WrittenBytes)/float64(other.SizeBytes)
}

func readDevice(dir string) Device {
	var sectors, written, other int64
	_, _ = fmt.Sscan(read(dir, "size"), &sectors)
	_, _ = fmt.Sscan(read(dir, "stat"), &other, &other, &other, &other, &other, &other, &written)
	// These are the files of SD, SCSI, NVMe and virtio.
	serial := cmp.Or(read(dir, "device/cid"), read(dir, "device/wwid"), read(dir, "device/serial"), read(dir, "serial"))
	return Device{
		Name: filepath.Base(dir), Serial: serial, WornPercent: wornPercent(dir),
		SizeBytes: sectors * sectorBytes, WrittenBytes: written * sectorBytes, Seconds: platform.UptimeSeconds(),
	}
}

// wornPercent returns the worst estimate of an eMMC, which Linux reads at its start. In both numbers of life_time, 1
// means 0 to 10 %, 2 means 10 to 20 %, and so on. In pre_eol_info, 2 and 3 mean 80 and 90 % of the spare blocks.
func wornPercent(dir string) int {
	var a, b int
	_, _ = fmt.Sscanf(read(dir, "device/life_time"), "0x%x 0x%x", &a, &b)
	spare, _ := strconv.ParseInt(read(dir, "device/pre_eol_info"), 0, 0) // older kernels print no 0x
	return max(10*(a-1), 10*(b-1), map[int64]int{2: 80, 3: 90}[spare])
}
