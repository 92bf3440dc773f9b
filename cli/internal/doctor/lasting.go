package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"limpet/cli/internal/change"
	"limpet/internal/disks"
	"limpet/internal/finding"
)

// checkLasting adds a finding if the next boot would take away a file of the service. A file in memory that is older
// than this boot is safe: it comes from the disk below a read-only root.
func (e *examination) checkLasting() {
	s := change.FindService(e.file)
	booted := bootTime()
	if s == nil || booted.IsZero() {
		return
	}

	for _, file := range []string{s.Config, s.Bin, filepath.Join(s.UnitDir, s.Name+".service")} {
		info, err := os.Stat(file)
		if layer := disks.Of(file).Memory; layer != "" && err == nil && info.ModTime().After(booted) {
			e.add(finding.SetupInMemory,
				fmt.Sprintf("%s is in memory (%s). What was written to it since this boot is lost at the next.",
					file, layer))
			return
		}
	}
}

// bootTime returns when the first process has started, or the zero Time. In a container, the kernel is older than that.
func bootTime() time.Time {
	const startField, tick = 19, 10 * time.Millisecond // after the name of the process; see proc_pid_stat(5)
	stat, _ := os.ReadFile("/proc/1/stat")
	uptime, _ := os.ReadFile("/proc/uptime")
	_, afterName, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(afterName)
	seconds, _, _ := strings.Cut(string(uptime), " ")

	age, err := time.ParseDuration(seconds + "s")
	if err != nil || len(fields) <= startField {
		return time.Time{}
	}
	ticks, _ := strconv.ParseInt(fields[startField], 10, 64)
	return time.Now().Add(time.Duration(ticks)*tick - age)
}
