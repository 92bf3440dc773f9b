package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/copies"
	"limpet/cli/copies/backupplace"
	"limpet/cli/printer"
	"limpet/cluster/report"
	"limpet/internal/plural"
	"limpet/internal/shell"
)

// backupStatus is the JSON form of limpet backup status.
type backupStatus struct {
	Member string `json:"member"` // the one that ships, or else the one that is least behind
	*report.BackupReport
	Contents    *backup.Summary `json:"contents,omitempty"` // nil if the place cannot be read
	MonthlyCost *backup.Cost    `json:"monthly_cost,omitempty"`
}

func backupStatusCommand() *cli.Command {
	flags := slices.DeleteFunc(copies.BackupPlaceFlags(), func(f cli.Flag) bool { return f.Names()[0] == "cluster" })
	return cmdline.Declare(cmdline.Harmless, &cli.Command{
		Name: "status", ArgsUsage: "[PLACE]",
		Usage: "show how far behind the backup is, how far back it goes, and what it costs",
		Description: "The command asks a member, and lists the newest generations; with -o json, it lists all\n" +
			"generations. It exits with 1 if no member can upload, or if uploaded data is missing from the\n" +
			"destination. Without a member, use limpet backup list.",
		Flags: append(connect.ClientFlags(5*time.Second), flags...), Action: withPlace(showBackupStatus),
	})
}

func showBackupStatus(c *cli.Context, opts placeOptions) error {
	mc, err := opts.Connect(c.Context)
	if err != nil {
		return err
	}
	report, err := connect.FetchReport(c.Context, mc)
	if err != nil {
		return fmt.Errorf("%w; limpet backup list needs no member", err)
	}
	m := report.ShippingMember()
	if m == nil && report.Backup != nil {
		return fmt.Errorf("the backup in %s has stopped: no reachable member uploads it; see limpet status",
			report.Backup.Place)
	}
	if m == nil {
		return errors.New("no reachable member has a continuous backup: run limpet backup enable PLACE, " +
			"or start the members with --backup PLACE; see limpet help backup")
	}
	st := backupStatus{Member: m.Name, BackupReport: m.Backup}
	from := cmp.Or(st.FullPlace, st.Place)
	if opts.S3.HasEndpoint {
		from = st.Place // this machine may reach the store at another address
	}
	line := cmp.Or(st.Line, report.Cluster+".") // before the member has chosen a line
	err = withLines(c.Context, opts, cmp.Or(opts.place, from), line, func(place string, lines []*backup.Line) error {
		if opts.IsJSON { // its contents have all generations
			if err := lines[0].ListFrom(c.Context, 0); err != nil {
				return err
			}
		}
		s := lines[0].Summary()
		st.Contents, st.MonthlyCost = &s, s.MonthlyCost(time.Now(), time.Duration(st.GenerationMs)*time.Millisecond)
		if st.MonthlyCost != nil {
			st.MonthlyCost.AddLooks(time.Duration(st.IntervalMs) * time.Millisecond)
		}
		if n := len(s.Ranges); st.Revision > 0 && (n == 0 || s.Ranges[n-1].To < st.Revision) {
			return fmt.Errorf("%s has lost objects, and cannot restore revision %d: if this lasts for ten minutes, "+
				"restart %s, which then uploads the missing data", place, st.Revision, st.Member)
		}
		return nil
	})
	state := m.BackupState()
	if err != nil && st.LagMs == 0 {
		state = "the member reports that it has uploaded everything, but this could not be verified at the destination"
	}
	if err == nil && st.Error != "" {
		err = errors.New("no member can upload the backup")
	}
	if opts.IsJSON {
		return errors.Join(printer.JSON(opts.Out, st), err)
	}
	var text strings.Builder
	PrintLines(&text, m, state)
	for _, warning := range report.BackupWarnings() {
		text.WriteString(printer.Printable(warning) + "\n")
	}
	if st.Contents != nil {
		printSummary(opts, &text, *st.Contents)
		if n := st.Contents.Unlisted; n > 0 {
			printFact(&text, "older", "%s more; limpet backup list shows all", plural.Count(n, "generation"))
		}
		if st.Contents.Unlisted > 0 && st.OldestMs > 0 {
			printFact(&text, "", "the oldest restore point is %s", backupplace.MomentText(time.UnixMilli(st.OldestMs)))
		}
		if st.OldestIsPlain {
			printFact(&text, "warning", plainPastText)
		}
		printMonthlyCost(&text, st.MonthlyCost)
	}
	return errors.Join(printer.Wrapped(opts.Out, text.String()), err)
}

const plainPastText = "older data in this destination is not encrypted: see limpet help backup/encrypt-it"

func printMonthlyCost(w io.Writer, cost *backup.Cost) {
	if cost == nil {
		printFact(w, "a month", "the cost is known after a minute")
		return
	}
	printFact(w, "a month", "about %s uploaded, %s, %s, %s",
		printer.SizeText(cost.Bytes), plural.Count(cost.Writes, "write"), plural.Count(cost.Lists, "list"),
		plural.Count(cost.Deletes, "delete"))
	printFact(w, "", "for checks, about %s read back, %s, and %s of listings",
		printer.SizeText(cost.ReadBytes), plural.Count(cost.Reads, "read"), printer.SizeText(cost.ListBytes))
}

// PrintLines prints where the backup of a member is, these words for how far it is, and its last check.
func PrintLines(w io.Writer, m *report.MemberReport, state string) {
	_, _ = fmt.Fprintf(w, "backup in %s: %s\n", printer.Printable(m.Backup.Place), state)
	_, _ = fmt.Fprintf(w, "the backup was %s\n", m.BackupCheck())
}

func printFact(w io.Writer, name, format string, args ...any) {
	_, _ = fmt.Fprintf(w, "%-9s %s\n", name, shell.Filter(fmt.Sprintf(format, args...)))
}

func printSummary(opts placeOptions, w io.Writer, s backup.Summary) {
	// The first upload has the history from before the backup began. A restore to such a time has its own warning.
	if len(s.Gaps) > 0 && s.Gaps[0].From == s.Ranges[0].From && s.Gaps[0].FromTime.IsZero() && opts.IsBrief {
		s.Gaps = s.Gaps[1:]
	}
	encryption := "not encrypted"
	if s.PlainUntil > 0 {
		encryption = fmt.Sprintf("encrypted only after revision %d", s.PlainUntil)
	} else if s.Encrypted {
		encryption = "encrypted"
	}
	printFact(w, "cluster", "%s: %s in %s, %s",
		printer.ClusterText(s.Cluster, s.Name),
		printer.SizeText(s.Bytes), plural.Count(s.Objects, "object"), encryption)
	for _, r := range s.Ranges {
		printFact(w, "restores", "%s", backupplace.RangeText(r))
	}
	for _, r := range s.OtherKeyRanges {
		printFact(w, "no key", "another recovery key is needed for %s", backupplace.RangeText(r))
	}
	if len(s.Ranges)+len(s.OtherKeyRanges) == 0 {
		printFact(w, "restores", "nothing: no full backup is complete")
	}
	for _, r := range s.Gaps {
		printFact(w, "gap", "%s", backupplace.RangeText(r))
	}
	if len(s.Gaps) > 0 {
		printFact(w, "", "if you restore to a time in a gap, the keys are correct, but leases, users, "+
			"alarms and v2 keys are from the end of the gap")
	}
	if s.FilesRevision > 0 {
		printFact(w, "files", "last changed at revision %d", s.FilesRevision)
	}
	for _, p := range s.Problems {
		printFact(w, "problem", "%s", p)
	}
}
