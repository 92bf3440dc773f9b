package platform

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// ProcessAge returns how long ago a process was started. dir is its directory in /proc. ok is false if the process
// does not exist, or /proc cannot be read.
func ProcessAge(dir string) (age time.Duration, ok bool) {
	const startField, tick = 19, 10 * time.Millisecond // after the name of the process; see proc_pid_stat(5)

	// A file that cannot be read fails the checks below.
	stat, _ := os.ReadFile(dir + "/stat")
	uptime, _ := os.ReadFile("/proc/uptime")
	_, afterName, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(afterName)
	seconds, _, _ := strings.Cut(string(uptime), " ")

	sinceBoot, err := time.ParseDuration(seconds + "s")
	if err != nil || len(fields) <= startField {
		return 0, false
	}
	ticks, err := strconv.ParseInt(fields[startField], 10, 64)
	return sinceBoot - time.Duration(ticks)*tick, err == nil
}
