package copies

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"limpet/archive"
	"limpet/cli/internal/backupplace"
	"limpet/cli/internal/change"
	"limpet/cli/internal/k3s"
	"limpet/cli/serverflags"
	"limpet/internal/member/kubeservers"
	"limpet/internal/shell"
)

// A new card has one path of recovery: install.sh --restore-from. This file leads to it from limpet restore, and
// clears it of what an earlier installation has left.

// keyCopy is the file in which the user is asked to save the recovery key.
const keyCopy = "recovery.key"

// installLine returns the command that does this restore on a new card. It omits secrets. removed has the
// directories that are gone by then.
func (r *backupRestore) installLine(removed []string) string {
	c := r.c
	line := shell.New("sh", "install.sh", "--restore-from", cmp.Or(r.source, "PLACE"))
	if file := r.lastingKeyFile(removed); file != "" {
		line = line.With("--recovery-key-file", file)
	}

	if !r.target.Time.IsZero() {
		line = line.With("--restore-at", r.target.Time.Format(time.RFC3339Nano))
	}
	if r.cluster != "" {
		line = line.With("--restore-cluster", r.cluster)
	}
	for _, name := range []string{"revision", "member"} {
		if c.IsSet(name) {
			line = line.With("--restore-"+name, c.String(name))
		}
	}
	for _, f := range serverflags.S3KeyFlags() {
		if name := f.Names()[0]; c.IsSet(name) && name != "s3-secret-key" && name != "s3-session-token" {
			line = line.With("--" + name + "=" + c.String(name))
		}
	}
	return line.String()
}

// lastingKeyFile returns the file of the recovery key, or "" without a key. It returns keyCopy if the key did not
// come from a file, or if an uninstaller may remove that file.
func (r *backupRestore) lastingKeyFile(removed []string) string {
	file := r.c.String("recovery-key-file")
	path, err := filepath.Abs(file)
	switch {
	case len(r.keys) == 0:
		return ""
	case err != nil, file == "", file == "-":
		return keyCopy
	case slices.ContainsFunc(removed, func(dir string) bool { return strings.HasPrefix(path, dir+"/") }):
		return keyCopy
	}
	return file
}

// reinstallAdvice returns a text with one command line. That line deletes nothing if a file of the restore is missing.
func (r nodeRestore) reinstallAdvice(uninstall string) string {
	text := "this backup is from another installation, and limpet restore does not bring back limpet's settings and " +
		"token.\nOn a new card, run this instead, in the directory of install.sh. " + change.UninstallWarning + ".\n"
	if len(r.board.peers) > 0 {
		text += "First uninstall on the other nodes too, and let them join afterwards.\n"
	}

	removed := []string{
		filepath.Dir(change.InstalledFile()), r.board.Config.DataDir, "/etc/rancher", "/var/lib/rancher",
	}
	guard := shell.New("ls", "install.sh")
	if r.lastingKeyFile(removed) == keyCopy {
		text += "First save the recovery key as " + keyCopy + " in that directory.\n"
		guard = guard.With(keyCopy)
	}
	return fmt.Sprintf("%s    %s && %s && %s\n", text, guard, uninstall, r.installLine(removed))
}

// checkNewCard names install.sh if an installed member is to get the data of another installation. It refuses if k3s
// could not start here, and the backup has the files for that. Otherwise the data alone may be what the user wants.
// It returns the k3s token of the data if k3s is not installed yet, and could not start without that token.
func (r nodeRestore) checkNewCard(data k3s.Restored) (missingToken []byte, _ error) {
	b := r.board
	uninstall := b.Service.UninstallLine(&b.Config)
	own := strings.Fields(b.cluster + " " + b.origin.Earlier)
	isOwn := slices.ContainsFunc(own, func(id string) bool { return backupplace.IsOf(r.line, id) })
	if isOwn || r.old == nil || uninstall == "" {
		return nil, nil
	}
	advice := r.reinstallAdvice(uninstall)

	d := k3s.Installed()
	var token []byte
	if !r.c.Bool("force") && d.IsOfOtherCluster(data.Bootstrap) {
		token = r.line.FindFile(r.c.Context, data.Accepts)
	}
	if token != nil {
		if d.HasServer() || !r.c.Bool("yes") {
			return nil, fmt.Errorf("%sTo replace only the data, on which k3s would not start, add --force. "+
				"Nothing was changed", advice)
		}
		if b.Config.K3s { // a script may install k3s next, so it must not be refused
			missingToken = token
		}
	}
	if b.Config.Backup.Place == "" {
		_, _ = fmt.Fprint(r.c.App.ErrWriter, "warning: ", advice)
	}
	return missingToken, nil
}

// addK3sFiles restores the k3s files that the installed member lacks for its new data. It replaces only the token
// that install.sh has prepared.
func (r nodeRestore) addK3sFiles(token []byte, rev int64) {
	r.files.roots = []string{kubeservers.K3sSettingsFolder}
	printed := len(r.result.SettingsWarnings)
	text := "restored the k3s token and settings; to see how to install k3s, run: sudo limpet k3s setup"
	err := errors.Join(k3s.WriteInstallToken(string(token)), r.restoreFiles(rev))
	if err != nil {
		text = "warning: the k3s files were not restored: " + err.Error()
	}

	for _, warning := range r.result.SettingsWarnings[printed:] {
		text += "\nwarning: " + warning
	}
	_, _ = fmt.Fprintln(r.c.App.ErrWriter, text)
}

// removeLeftovers deletes the generated files that the uninstallers of limpet and k3s leave, if files has others.
func (r *backupRestore) removeLeftovers(files archive.Bundle, d k3s.Datastore) error {
	if !r.files.isNewK3sCard || d.HasServer() || d.IsAgent() {
		return nil
	}

	for _, path := range files.Files("/") {
		there, err := os.ReadFile(path)
		if err == nil && d.IsGenerated(path, there) && !bytes.Equal(there, files[path].Data) {
			if err := r.written.beforeWrite(path); err != nil {
				return err
			}
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	return nil
}
