package restore

import (
	"context"
	"fmt"
	"strings"

	"limpet/backup"
)

// filesRestore restores the files of --files, and no data. It is also the job of a restore that names no target.
type filesRestore struct{ *backupRestore }

func (r filesRestore) run(ctx context.Context) error {
	if len(r.files.roots) == 0 || r.opts.hasAt {
		cmd := r.installCommand(backup.DefaultS3())
		advice := strings.TrimSpace(fmt.Sprintf("and run:\n    %s\n%s", cmd.restore, cmd.hints))
		return fmt.Errorf("%w, %s", noDataDirError(r.opts.options), advice)
	}
	if err := r.chooseLine(ctx); err != nil {
		return err
	}
	if _, _, err := r.readMember(ctx, false); err != nil {
		return err
	}

	if err := r.restoreFiles(ctx, r.target.Revision); err != nil {
		return err
	}
	if len(r.result.Files) == 0 {
		return fmt.Errorf("the backup has no files at %s", strings.Join(r.files.roots, ", "))
	}
	return r.printResult()
}
