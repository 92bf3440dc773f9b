package restore

import (
	"fmt"
	"slices"
	"strings"

	"limpet/backup"
	"limpet/cli/copies/backupplace"
	"limpet/cli/copies/newmember"
	"limpet/cli/printer"
	"limpet/internal/plural"
	"limpet/internal/shell"
	"limpet/server/settings"
)

// checkComplete returns an error if the user wants the newest state, and the backup shows later revisions than it can
// restore. The archive itself refuses a time or a revision that it does not have.
func (r *backupRestore) checkComplete(m backup.Moment) error {
	if r.target != (backup.Target{}) || m.Revision >= m.Newest {
		return nil
	}

	cause := "an object is missing, or an upload was not finished"
	if len(m.Problems) > 0 {
		cause = m.Problems[0]
	}
	loss := plural.Count(m.Newest-m.Revision, "revision")
	if !m.Time.IsZero() { // the revision of an empty store has no time
		loss += " after " + backupplace.MomentText(m.Time)
	}
	return fmt.Errorf("the backup is complete only up to revision %d of %d: %s. Nothing was restored.\n"+
		"If another copy of the backup is complete, restore that one. To accept the loss of %s, %s",
		m.Revision, m.Newest, cause, loss, r.repeatAdvice(m.Revision))
}

// repeatAdvice tells the user to repeat the command with --rev. It shows the whole command, unless that has a secret,
// or the user has typed install.sh. That script replaces the name of the flag with its own.
func (r *backupRestore) repeatAdvice(rev int64) string {
	if newmember.InstallerRestores() || slices.ContainsFunc(r.opts.words, mayHaveSecret) {
		return fmt.Sprintf("repeat the command with --rev %d", rev)
	}

	command := shell.New("limpet", "restore", "--rev", fmt.Sprint(rev)).With(r.opts.words...)
	return "run:\n    " + printer.ForUser(command.String())
}

// mayHaveSecret reports whether a word of a command line is a flag whose value can be a secret.
func mayHaveSecret(word string) bool {
	name, _, _ := strings.Cut(strings.TrimLeft(word, "-"), "=")
	return settings.Secret.AppliesTo(name) || settings.HasPassword.AppliesTo(name)
}
