package fileutil

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The columns of mountinfo; see proc(5).
const mountID, parentID, mountDevice, mountSource, mountPoint = 0, 1, 2, 3, 4

// MissingMount returns a mount point that /etc/fstab has at or above dir, and at which nothing is mounted; "" if there
// is none. It reads the system's files below root.
func MissingMount(root, dir string) string {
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
	dir, _ = filepath.Abs(dir)
	for _, entry := range readColumns(filepath.Join(root, "etc/fstab"), 2) {
		point := resolveLinks(filepath.Clean(entry[1]), dir)
		isMissing := isMounted["/"] && !isMounted[point] && entry[0] != entry[1] // a chroot does not list its root
		if isMissing && strings.HasPrefix(resolveLinks(dir, dir)+"/", point+"/") {
			return point
		}
	}
	return ""
}

// resolveLinks follows the symbolic links in the part of path that exists. It touches only a path at or above dir,
// since another mount may hang.
func resolveLinks(path, dir string) string {
	if path == "/" || !strings.HasPrefix(dir+"/", path+"/") {
		return path
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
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
