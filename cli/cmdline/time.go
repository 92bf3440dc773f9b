package cmdline

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// timeLayouts has the layouts of times without a zone, which are local.
var timeLayouts = []string{"2006-01-02 15:04", "2006-01-02 15:04:05", "2006-01-02T15:04", "2006-01-02T15:04:05", "2006-01-02"}

// ParseTime reads a time in RFC 3339, one in the zone of now, or a duration before now.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at, nil
	}
	for _, layout := range timeLayouts {
		if at, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return at, nil
		}
	}
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.ParseUint(days, 10, 16); err == nil {
			return now.AddDate(0, 0, -int(n)), nil
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return time.Time{}, fmt.Errorf("%q is not a time; write 2006-01-02T15:04:05Z, 2006-01-02 15:04, or a duration before now such as 10m, 2h or 3d", text)
	}
	return now.Add(-d), nil
}
