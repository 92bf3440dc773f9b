package restore

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"limpet/cli/internal/backupplace"
	"limpet/cli/internal/k3s"
	"limpet/cli/printer"
	"limpet/internal/plural"
)

const reportTimeout = 10 * time.Second

// nodeRestore replaces the data of the installed member, which keeps its settings and its files.
type nodeRestore struct {
	*backupRestore
	board *board
}

func (r nodeRestore) run(ctx context.Context) error {
	r.cluster = cmp.Or(r.cluster, r.board.Config.ClusterName)
	r.files.keepsPresent = true
	if err := r.chooseOwnLine(ctx); err != nil {
		return err
	}
	if _, _, err := r.readMember(ctx, false); err != nil {
		return err
	}
	d, err := r.buildDatabase(ctx)
	if err != nil {
		return err
	}
	r.warnIfBehind(ctx)
	r.listOtherFiles(ctx, d.filesRev)

	data := readK3sData(d.Database, r.result.warn)
	if k3s.Installed().HasServer() {
		r.board.k3sKeys = r.findK3sKeys(ctx, data)
	}
	missingK3sToken, err := r.checkNewCard(ctx, data)
	if err != nil {
		return err
	}
	if missingK3sToken == nil { // otherwise addK3sFiles brings the keys
		r.warnOfK3s(data, r.board.k3sKeys)
	}

	var source strings.Builder
	r.print(&source, "read")
	restored, err := r.board.makeMember(ctx, r.opts.options, r.cfg, d.Restoring, source.String()) // it asks first
	if err != nil {
		return err
	}
	r.result.Restored = &restored
	if missingK3sToken != nil {
		r.addK3sFiles(ctx, missingK3sToken, d.filesRev)
	}

	if r.opts.IsJSON {
		return printer.JSON(r.opts.Out, r.result)
	}
	return printRestored(r.opts.options, r.cfg, restored, r.board)
}

// chooseOwnLine is chooseLine, but refuses another cluster unless a source, --cluster or the cluster's name has chosen
// it. The member's own backup may be missing from a shared place.
func (r nodeRestore) chooseOwnLine(ctx context.Context) error {
	isChosen := r.source != "" || r.cluster != ""
	if isChosen || r.board.cluster == "" {
		return r.chooseLine(ctx)
	}

	if err := r.openPlace(ctx); err != nil {
		return err
	}
	line := r.lastLine(ctx)
	if line == nil || !backupplace.IsOf(line, r.board.cluster) {
		return fmt.Errorf("this node is in cluster %s, and its backup destination has backups of other clusters; "+
			"choose one with --cluster:%s", r.board.cluster, backupplace.LinesText(r.place.Lines))
	}
	return r.useLine(ctx, line)
}

// warnIfBehind warns if the newest state of the backup is restored, and the running member has a newer one.
func (r nodeRestore) warnIfBehind(ctx context.Context) {
	moment := r.result.From
	if moment.Revision != moment.Newest || !backupplace.IsOf(r.line, r.board.cluster) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	report, err := r.board.Report(ctx)
	if err == nil && report.Revision > moment.Newest {
		r.result.warn("the backup is behind this node: the restore drops the last " +
			plural.Count(report.Revision-moment.Newest, "revision"))
	}
}
