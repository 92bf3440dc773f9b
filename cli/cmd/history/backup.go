package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"slices"

	"github.com/urfave/cli/v2"

	"limpet/backup"
	"limpet/backup/place"
	"limpet/cli/connect"
	"limpet/cli/copies/backupplace"
	"limpet/cli/copies/recoverykey"
	"limpet/cli/printer"
	"limpet/cli/serverflags"
	"limpet/cluster/report"
)

// backupHelp explains in the help when the backup is read.
const backupHelp = "For history that the member has compacted, the command reads the continuous backup. With\n" +
	"--place, it reads history only from the backup at that destination. It does not copy the data\n" +
	"to disk."

func backupFlags() []cli.Flag {
	return append([]cli.Flag{
		&cli.StringFlag{Name: "place", Aliases: []string{"from"}, TakesFile: true,
			Usage: "read history only from the backup in this `PLACE`: a directory or s3://bucket/prefix"},
		&cli.StringFlag{Name: "cluster",
			Usage: "read history only from the backup of this cluster `ID`, such as the ID from before a restore"},
		recoverykey.Flag(),
	}, serverflags.S3KeyFlags()...)
}

// errNoBackup means that no place of a backup is known.
var errNoBackup = errors.New("the cluster has no continuous backup")

// pastBackup is the backup that a command reads. The command reads it directly, with its own rights: the member only
// names the place, so a user of the API gets nothing that the place would refuse.
type pastBackup struct {
	*backup.Line
	place     *backupplace.Place
	isForeign bool // it is not known to be the member's own
	progress  *printer.ProgressLine
	step      string // begins the line of progress; may be empty
}

// onlyBackup reports whether the past must not be read from the member.
func (h *historyClient) onlyBackup() bool {
	return h.flags.String("from")+h.flags.String("cluster") != ""
}

// acceptsForeign reports whether the backup may be that of another cluster than the member's.
func (h *historyClient) acceptsForeign() bool {
	return h.flags.String("cluster") != "" || h.onlyBackup() && h.needsNoMember
}

// note writes a line for people to the standard error.
func (h *historyClient) note(format string, args ...any) {
	_, _ = fmt.Fprintf(h.flags.App.ErrWriter, "limpet: "+format+"\n", args...)
}

// openBackup opens the backup at its first call.
func (h *historyClient) openBackup(ctx context.Context) (*pastBackup, error) {
	if h.backup == nil && h.backupErr == nil {
		h.backup, h.backupErr = h.findBackup(ctx)
	}
	return h.backup, h.backupErr
}

func (h *historyClient) findBackup(ctx context.Context) (*pastBackup, error) {
	status, err := new(report.Report), h.noClient
	if err == nil {
		status, err = connect.FetchReport(ctx, h.Client)
	}
	switch {
	case err == nil:
	case !h.onlyBackup():
		return nil, errNoBackup // without the ID of the cluster, no backup is known to be its own
	case !h.acceptsForeign():
		return nil, err
	default:
		status = new(report.Report)
	}
	from := cmp.Or(h.flags.String("from"), h.placeOf(status))
	if from == "" && !h.onlyBackup() {
		return nil, errNoBackup
	}
	keys, err := recoverykey.Read(h.flags)
	if err != nil {
		return nil, err
	}
	dest, err := backupplace.Open(h.flags, from, cmp.Or(h.flags.String("cluster"), status.Cluster))
	if err != nil {
		return nil, h.explainRights(from, err)
	}
	for _, line := range dest.Lines {
		line.Keys = keys
		if place.IsBucket(dest.Name) { // the kernel keeps the files of a directory
			line.CacheBytes = h.cacheBytes
		}
	}
	if m := status.ShippingMember(); m != nil && !h.onlyBackup() {
		_ = dest.Select(m.Backup.Line) // other histories may be those of clones; chooseLine reports a missing one
	}
	b, err := h.chooseLine(ctx, dest, status.Cluster)
	if err != nil {
		dest.Close()
		return nil, err
	}
	h.note("reading the backup of cluster %s in %s%s", b.Cluster(), printer.Printable(dest.Name), b.problemText())
	return b, nil
}

// placeOf returns the place to which a cluster ships; empty if it has none.
func (h *historyClient) placeOf(status *report.Report) string {
	switch m := status.ShippingMember(); {
	case m != nil && h.flags.IsSet("s3-endpoint"):
		return m.Backup.Place // this machine may reach the store at another address
	case m != nil:
		return cmp.Or(m.Backup.FullPlace, m.Backup.Place)
	case status.Backup != nil:
		return status.Backup.Place
	}
	return ""
}

// explainRights adds the remedy for a user who cannot read the folder, or the member's keys for the bucket.
func (h *historyClient) explainRights(dest string, err error) error {
	needsMembersKeys := place.IsBucket(dest) && !h.flags.IsSet("s3-access-key")
	if os.Geteuid() != 0 && (errors.Is(err, fs.ErrPermission) || needsMembersKeys) {
		return fmt.Errorf("%w; run the command with sudo on a node", err)
	}
	return err
}

// chooseLine returns the line of --cluster, or else the member's own. own is the ID of the member's cluster; empty if
// no member answers.
func (h *historyClient) chooseLine(ctx context.Context, place *backupplace.Place, own string) (*pastBackup, error) {
	if err := place.Select(h.flags.String("cluster")); err != nil {
		return nil, err
	}
	for _, line := range slices.Backward(place.Lines) {
		if backupplace.IsOf(line, own) && !h.contradicts(ctx, line) {
			return &pastBackup{Line: line, place: place}, nil
		}
	}
	switch {
	case h.acceptsForeign() && len(place.Lines) == 1:
		return &pastBackup{Line: place.Lines[0], place: place, isForeign: true}, nil
	case h.acceptsForeign():
		return nil, fmt.Errorf("%s has the backups of %d clusters; choose one with --cluster:%s",
			place, len(place.Lines), backupplace.LinesText(place.Lines))
	}
	return nil, fmt.Errorf("%s has no backup of this member's history (cluster %s); "+
		"to read another backup, choose it with --cluster:%s", place, own, backupplace.LinesText(place.Lines))
}

// contradicts reports whether the newest revision of a line is not the member's. That happens with the same cluster
// ID if a member has run on an older copy of a data directory.
func (h *historyClient) contradicts(ctx context.Context, line *backup.Line) bool {
	rev, at, err := line.Find(ctx, backup.Target{})
	if err != nil {
		return false // the error comes again if it matters
	}
	f, err := h.findRevision(ctx, historyPoint{rev: rev})
	switch {
	case err != nil:
		return false
	case f.Found == nil:
		return rev > f.Newest.Revision && !h.local
	}
	return at != 0 && f.Found.Time != 0 && f.Found.Time != at
}

// readGCPercent keeps the heap near what is in use: each object that is read leaves megabytes of garbage.
const readGCPercent = 30

// read calls do with a line of progress, and adds to its error what the backup has.
func (b *pastBackup) read(do func() error) error {
	if b.Progress != nil { // an outer call shows it
		return do()
	}
	defer debug.SetGCPercent(debug.SetGCPercent(readGCPercent))
	b.progress = printer.NewProgressLine(cmp.Or(b.step, "reading the backup"))
	b.Progress = b.progress.Update
	err := do()
	b.endProgress()
	if errors.Is(err, backup.ErrNotInBackup) {
		return fmt.Errorf("%w%s. For the time before a restore, give --cluster with an ID from limpet backup list. "+
			"This backup has:%s", err, b.problemText(), backupplace.LinesText([]*backup.Line{b.Line}))
	}
	return err
}

// endProgress removes the line of progress, which would mix with the output.
func (b *pastBackup) endProgress() {
	if b.Progress != nil {
		b.Progress = nil
		b.progress.Clear()
	}
}

// problemText names the first damaged or missing object, as the end of a sentence; empty if there is none.
func (b *pastBackup) problemText() string {
	if problems := b.Summary().Problems; len(problems) > 0 {
		return "; " + problems[0] + " (see limpet backup verify)"
	}
	return ""
}

// withBackupError returns why the member cannot answer, and why the backup cannot, if there is one.
func withBackupError(ofMember, ofBackup error) error {
	if ofBackup == nil || errors.Is(ofBackup, errNoBackup) {
		return ofMember
	}
	return fmt.Errorf("%w; %w", ofMember, ofBackup)
}
