// Package card answers: is this folder on an SD card or eMMC?
//
// Linux names both mmcblkN, and their partitions mmcblkNpM (drivers/mmc/core/block.c). A card in a USB reader looks
// like any other disk. The package reads only /sys and /proc, since the service has no disks in its /dev.
package card

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Holds reports whether dir is on a card. It returns false if that cannot be found out.
func Holds(dir string) bool { return system("/").holds(dir) }

// system is the folder that has sys and proc.
type system string

func (s system) path(parts ...string) string {
	return filepath.Join(string(s), filepath.Join(parts...))
}

func (s system) holds(dir string) bool {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return false
	}
	number := fmt.Sprintf("%d:%d", unix.Major(uint64(st.Dev)), unix.Minor(uint64(st.Dev)))
	if device, err := os.Readlink(s.path("sys/dev/block", number)); err == nil {
		return s.isCard(filepath.Base(device))
	}
	// The file system has a number of its own, as btrfs has. The mount names one of its devices.
	dir, _ = filepath.Abs(dir)
	dir, _ = filepath.EvalSymlinks(dir)
	mounts, _ := os.ReadFile(s.path("proc/self/mounts"))
	source := mountSource(string(mounts), dir)
	if name, ok := strings.CutPrefix(source, "/dev/mapper/"); ok {
		return s.isCard(s.mappedDevice(name))
	}
	return strings.HasPrefix(source, "/dev/") && s.isCard(filepath.Base(source))
}

// isCard reports whether a block device is a card, or is built on one, as those of dm-crypt, LVM and RAID are.
func (s system) isCard(device string) bool {
	below, _ := os.ReadDir(s.path("sys/class/block", device, "slaves"))
	return strings.HasPrefix(device, "mmcblk") ||
		slices.ContainsFunc(below, func(d os.DirEntry) bool { return s.isCard(d.Name()) })
}

// mappedDevice returns the device dm-N that has this name in /dev/mapper; empty if there is none.
func (s system) mappedDevice(name string) string {
	devices, _ := os.ReadDir(s.path("sys/class/block"))
	for _, d := range devices {
		if text, _ := os.ReadFile(s.path("sys/class/block", d.Name(), "dm/name")); string(text) == name+"\n" {
			return d.Name()
		}
	}
	return ""
}

// mountSource returns the source of the mount that dir is on. mounts has the format of fstab. Of two mounts at one
// place, the later one hides the other.
func mountSource(mounts, dir string) (source string) {
	longest := 0
	for line := range strings.Lines(mounts) {
		device, rest, _ := strings.Cut(line, " ")
		at, _, _ := strings.Cut(rest, " ")
		at = strings.TrimSuffix(strings.ReplaceAll(at, `\040`, " "), "/") + "/"
		if len(at) >= longest && strings.HasPrefix(dir+"/", at) {
			source, longest = device, len(at)
		}
	}
	return source
}
