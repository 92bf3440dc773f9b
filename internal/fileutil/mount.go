package fileutil

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The columns of mountinfo; see proc(5).
const mountID, parentID, mountDevice, mountSource, mountPoint = 0, 1, 2, 3, 4

// MountSign is the evidence that a directory's disk is not mounted. A greater sign is more certain.
type MountSign int

// The signs, from the weakest to the strongest.
const (
	NoSign          MountSign = iota
	NoMountPoint              // the directory would be created on the system's disk, directly in /mnt or /media
	EmptyMountPoint           // it would be created on the system's disk, below an empty directory in /mnt or /media
	InFstab                   // /etc/fstab has a mount point at or above it, and nothing is mounted there
)

// MissingMount returns the mount point of the disk on which dir should be, if that disk seems to be missing. Files in
// dir would then fill the system's disk, and be hidden when their own is mounted. It reads the system's files below
// root. This is the only rule for that question; a caller only chooses from which sign on it refuses.
func MissingMount(root, dir string) (point string, sign MountSign) {
	isMounted := mountPoints(root)
	if !isMounted["/"] { // a chroot does not list its root
		return "", NoSign
	}
	dir, _ = filepath.Abs(dir)
	resolved := resolveLinks(dir, dir)
	for _, entry := range readColumns(filepath.Join(root, "etc/fstab"), 2) {
		point := resolveLinks(filepath.Clean(entry[1]), dir)
		if !isMounted[point] && entry[0] != entry[1] && strings.HasPrefix(resolved+"/", point+"/") {
			return point, InFstab
		}
	}
	for at := resolved; at != "/" && !isMounted[at]; at = filepath.Dir(at) {
		if at == "/mnt" || at == "/media" {
			return unlistedMount(root, at, resolved)
		}
	}
	return "", NoSign
}

// unlistedMount judges a directory on the system's disk, within top. An existing directory is never suspected, so an
// operator can overrule these signs by creating it.
func unlistedMount(root, top, dir string) (point string, sign MountSign) {
	for at := dir; at != top; at = filepath.Dir(at) {
		entries, err := os.ReadDir(filepath.Join(root, at))
		switch {
		case errors.Is(err, os.ErrNotExist):
			point, sign = at, NoMountPoint
		case err == nil && len(entries) == 0 && at != dir:
			return at, EmptyMountPoint
		default:
			return "", NoSign
		}
	}
	return point, sign
}

// IsOnRootMount reports whether nothing is mounted at dir, or between dir and /. root is as for MissingMount.
func IsOnRootMount(root, dir string) bool {
	isMounted, at := mountPoints(root), Resolve(dir)
	for at != filepath.Dir(at) && !isMounted[at] {
		at = filepath.Dir(at)
	}
	return at == "/"
}

// Resolve returns the absolute path of dir, which may be missing, without symbolic links.
func Resolve(dir string) string {
	dir, _ = filepath.Abs(dir)
	return resolveLinks(dir, dir)
}

// mountPoints returns the set of paths at which something is mounted.
func mountPoints(root string) map[string]bool {
	mounts := readColumns(filepath.Join(root, "proc/self/mountinfo"), 5)
	isMounted := map[string]bool{}
	for _, m := range mounts {
		// systemd mounts each writable folder of a service on itself, also while the folder's disk is missing.
		isOnItself := slices.ContainsFunc(mounts, func(parent []string) bool {
			hidden := filepath.Join(parent[mountSource], strings.TrimPrefix(m[mountPoint], parent[mountPoint]))
			return parent[mountID] == m[parentID] && parent[mountDevice] == m[mountDevice] && hidden == m[mountSource]
		})
		if !isOnItself || m[mountPoint] == "/" {
			isMounted[m[mountPoint]] = true
		}
	}
	return isMounted
}

// resolveLinks follows the symbolic links in the part of path that exists. It touches only a path at or above dir,
// since another mount may hang.
func resolveLinks(path, dir string) string {
	if path == "/" || !strings.HasPrefix(dir+"/", path+"/") {
		return path
	}
	target, err := filepath.EvalSymlinks(path)
	if err == nil {
		return target
	}
	if link, _ := os.Readlink(path); filepath.IsAbs(link) && errors.Is(err, os.ErrNotExist) {
		return filepath.Clean(link) // its target may be on the missing disk
	}
	return filepath.Join(resolveLinks(filepath.Dir(path), dir), filepath.Base(path))
}

// readColumns returns the lines of a table of mounts that have at least count columns.
func readColumns(file string, count int) (lines [][]string) {
	data, _ := os.ReadFile(file) // a container has no fstab
	for line := range strings.Lines(string(data)) {
		columns := strings.Fields(line)
		for i := range columns {
			columns[i] = strings.ReplaceAll(columns[i], `\040`, " ")
		}
		if len(columns) >= count && !strings.HasPrefix(columns[0], "#") {
			lines = append(lines, columns)
		}
	}
	return lines
}
