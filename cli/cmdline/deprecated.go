package cmdline

// TimeHelp is the earlier wording of TimeFormats.
//
// Deprecated: use TimeFormats.
const TimeHelp = "A TIME is written as limpet, LC_ALL=C date or a database prints it, such as 2006-01-02 15:04:05 CET\n" +
	"or 2006-01-02T15:04:05+01:00; as 15:04 for today; or as a duration before now: 10m, 2h, 3d.\n" +
	"Without a zone, it is in that of this machine, or of TZ. A time in the future is refused."
