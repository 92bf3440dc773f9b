package history

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"limpet/cli/cmdline"
)

// historyPoint is a point in history: a revision, a time, or now if both fields are zero.
type historyPoint struct {
	rev int64     // 0: not set
	at  time.Time // zero: not set
}

// timeHelp explains in the help how times are written, and which revision belongs to a time.
const timeHelp = "A TIME is written as 2006-01-02T15:04:05Z (RFC 3339), in this machine's time zone as\n" +
	"2006-01-02 15:04:05, 2006-01-02 15:04 or 2006-01-02, or as a duration before now: 10m,\n" +
	"2h, 3d. It stands for the newest revision that is not later. The time of a revision\n" +
	"comes from the clock of the member that received the request. Clocks can be wrong, and\n" +
	"can jump, so check limpet history if the exact revision matters. History goes back to\n" +
	"the last compaction."

// parseTime parses a TIME of the help. It refuses times after now, and before 1970.
func parseTime(text string, now time.Time) (time.Time, error) {
	at, err := cmdline.ParseTime(text, now)
	switch {
	case err != nil:
		return at, err
	case at.After(now):
		return at, fmt.Errorf("%q is in the future by this machine's clock, which shows %s", text, now.Format("2006-01-02 15:04:05 MST"))
	case at.UnixMilli() <= 0:
		return at, fmt.Errorf("%q is before 1970; give a later time", text)
	}
	return at, nil
}

// parseHistoryPoint parses a revision, a TIME, or the word now.
func parseHistoryPoint(text string, now time.Time) (historyPoint, error) {
	if text == "now" {
		return historyPoint{}, nil
	}
	if strings.Trim(text, "0123456789") == "" && text != "" {
		rev, err := parseRevision(text)
		return historyPoint{rev: rev}, err
	}
	at, err := parseTime(text, now)
	return historyPoint{at: at}, err
}

func parseRevision(text string) (int64, error) {
	rev, err := strconv.ParseInt(text, 10, 64)
	if err != nil || rev < 1 {
		return 0, fmt.Errorf("%q is not a revision; revisions are numbers from 1 on, see limpet history and limpet status", text)
	}
	return rev, nil
}

// parseRevOrAt parses the values of --rev and --at, of which only one may be set.
func parseRevOrAt(rev string, at string, now time.Time) (point historyPoint, err error) {
	switch {
	case rev != "" && at != "":
		return point, errors.New("--rev and --at cannot be combined; give one")
	case rev != "":
		if point.rev, err = parseRevision(rev); err != nil {
			err = fmt.Errorf("--rev: %w", err)
		}
	case at != "":
		if point.at, err = parseTime(at, now); err != nil {
			err = fmt.Errorf("--at: %w", err)
		}
	}
	return point, err
}

// timeText returns a time in Unix milliseconds as text for people.
func timeText(unixMilli int64) string {
	if unixMilli <= 0 {
		return "-"
	}
	return time.UnixMilli(unixMilli).Format("2006-01-02 15:04:05.000")
}

// timeJSON returns a time in Unix milliseconds as in RFC 3339, or "" if it is unknown.
func timeJSON(unixMilli int64) string {
	if unixMilli <= 0 {
		return ""
	}
	return time.UnixMilli(unixMilli).UTC().Format("2006-01-02T15:04:05.000Z")
}
