package restore

import (
	"fmt"
	"strings"

	"limpet/backup"
)

// filesRestore restores the files of --files, and no data. It is also the job of a restore that names no target.
type filesRestore struct{ *backupRestore }

func (r filesRestore) run() error {
	if len(r.files.roots) == 0 || r.c.IsSet("at") {
		cmd := r.installCommand(backup.DefaultS3())
		advice := strings.TrimSpace(fmt.Sprintf("and run:\n    %s\n%s", cmd.restore, cmd.hints))
		return fmt.Errorf("%w, %s", noDataDirError(r.c), advice)
	}
	if err := r.chooseLine(); err != nil {
		return err
	}
	if _, _, err := r.readMember(false); err != nil {
		return err
	}

	if err := r.restoreFiles(r.target.Revision); err != nil {
		return err
	}
	if len(r.result.Files) == 0 {
		return fmt.Errorf("the backup has no files at %s", strings.Join(r.files.roots, ", "))
	}
	return r.printResult()
}
