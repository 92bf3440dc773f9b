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

func (r nodeRestore) run() error {
	r.cluster = cmp.Or(r.cluster, r.board.Config.ClusterName)
	r.files.keepsPresent = true
	if err := r.chooseOwnLine(); err != nil {
		return err
	}
	if _, _, err := r.readMember(false); err != nil {
		return err
	}
	d, err := r.buildDatabase()
	if err != nil {
		return err
	}
	r.warnIfBehind()
	r.listOtherFiles(d.filesRev)

	data := readK3sData(d.Database, r.result.warn)
	if k3s.Installed().HasServer() {
		r.board.k3sKeys = r.findK3sKeys(data)
	}
	missingK3sToken, err := r.checkNewCard(data)
	if err != nil {
		return err
	}
	if missingK3sToken == nil { // otherwise addK3sFiles brings the keys
		r.warnOfK3s(data, r.board.k3sKeys)
	}

	var source strings.Builder
	r.print(&source, "read")
	restored, err := r.board.makeMember(r.c, r.cfg, d.Restoring, source.String()) // it asks first
	if err != nil {
		return err
	}
	r.result.Restored = &restored
	if missingK3sToken != nil {
		r.addK3sFiles(missingK3sToken, d.filesRev)
	}

	if r.c.String("output") == "json" {
		return printer.JSON(r.c.App.Writer, r.result)
	}
	return printRestored(r.c, r.cfg, restored, true)
}

// chooseOwnLine is chooseLine, but refuses another cluster unless a source, --cluster or the cluster's name has chosen
// it. The member's own backup may be missing from a shared place.
func (r nodeRestore) chooseOwnLine() error {
	isChosen := r.source != "" || r.cluster != ""
	if isChosen || r.board.cluster == "" {
		return r.chooseLine()
	}

	if err := r.openPlace(); err != nil {
		return err
	}
	line := r.lastLine()
	if line == nil || !backupplace.IsOf(line, r.board.cluster) {
		return fmt.Errorf("this node is in cluster %s, and its backup destination has backups of other clusters; "+
			"choose one with --cluster:%s", r.board.cluster, backupplace.LinesText(r.place.Lines))
	}
	return r.useLine(line)
}

// warnIfBehind warns if the newest state of the backup is restored, and the running member has a newer one.
func (r nodeRestore) warnIfBehind() {
	moment := r.result.From
	if moment.Revision != moment.Newest || !backupplace.IsOf(r.line, r.board.cluster) {
		return
	}

	ctx, cancel := context.WithTimeout(r.c.Context, reportTimeout)
	defer cancel()
	report, err := r.board.Report(ctx)
	if err == nil && report.Revision > moment.Newest {
		r.result.warn("the backup is behind this node: the restore drops the last " +
			plural.Count(report.Revision-moment.Newest, "revision"))
	}
}
