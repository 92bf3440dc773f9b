package copies

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"limpet/archive"
	"limpet/backup"
	"limpet/cli/internal/backupplace"
	"limpet/cli/internal/k3s"
	"limpet/cli/printer"
	"limpet/cli/serverflags"
	"limpet/internal/shell"
	"limpet/server"
	"limpet/server/datadir"
)

// k3sCAFile is the name under which limpet k3s-config writes the certificate of the cluster's authority.
const k3sCAFile = "limpet-ca.crt"

// k3sConfigCommand returns the command that writes new certificates for k3s into a folder.
func (r *backupRestore) k3sConfigCommand(folder string) string {
	if r.cfg.K3s {
		return "sudo limpet k3s setup"
	}

	command := "limpet k3s-config --force"
	if k3s.Installed().SingleServer() {
		command += " --single-server"
	}
	return command + " " + shell.Line("--certs", folder, "--out", folder+"/config.yaml.d/limpet.yaml")
}

func (r *restoreResult) warn(text string) { r.SettingsWarnings = append(r.SettingsWarnings, text) }
func (r *restoreResult) note(text string) { r.SettingsNotes = append(r.SettingsNotes, text) }

// lastLine returns the cluster that has replaced all others by restores, or nil. A cluster without any change does not
// count, since its restore may have been a trial, unless this node is in it.
func (r *backupRestore) lastLine(lines []*archive.Line) *archive.Line {
	last, err := archive.Last(r.c.Context, lines)
	if err != nil {
		return nil
	}
	installed, _ := backupplace.InstalledConfig() // the place was opened with it
	id, _ := datadir.ReadIdentity(installed.DataDir)
	if !backupplace.IsOf(last, id.ClusterID) && !last.HasChanges() {
		return nil
	}
	r.result.note(fmt.Sprintf("the destination has %d clusters, and %s has replaced or outlived the others; "+
		"--cluster chooses another", len(lines), last.Cluster()))
	return last
}

// restoreSettings chooses the member to restore, and takes its token. With --config-file it also merges and checks its
// settings, and writes the key files that they name.
func (r *backupRestore) restoreSettings(line *archive.Line) error {
	members, problems, err := line.Settings(r.c.Context)
	if err != nil && (r.config != nil || r.c.IsSet("member")) {
		return err
	}
	if err != nil && !errors.Is(err, archive.ErrNoKey) { // the data may have another key
		problems = append(problems, "the settings in the backup cannot be read: "+err.Error())
	}
	for _, p := range problems {
		r.result.warn(p)
	}
	replaces := false
	switch {
	case len(members) > 0:
		r.old = new(archive.Settings)
		if *r.old, replaces, err = describeThisMachine().chooseMember(members, r.c.String("member")); err != nil {
			return err
		}
		takeSharedSettings(r.old, members[0])
		line.PreferFilesOf(r.old.Member)
		r.result.Member = r.old.Name
	case r.c.IsSet("member"):
		return errors.New("--member is given, but the backup has no member settings")
	}
	if r.config == nil {
		r.takeToken()
		return nil
	}
	lacksNewestKey := r.old != nil && r.old.Encrypted && line.PublicKey() == "" && len(line.Summary().Ranges) > 0
	if lacksNewestKey && !r.config.isGiven("backup-public-key") && !r.config.isTrial() {
		return errors.New("the cluster has replaced this recovery key, so the restore would bring back old secrets. " +
			"Put the old and the new recovery key into one file. If the new one is lost, give --backup-public-key")
	}
	r.explainSettings(members)
	if r.old != nil {
		r.takeBucketKeys()
	}
	if err := r.config.merge(r.old, replaces, r.c.String("from"), line.PublicKey()); err != nil {
		return err
	}
	r.config.apply(&r.cfg)
	if len(r.roots) == 0 {
		r.roots = r.config.includes(r.old)
	}
	if r.old == nil && len(r.roots) == 0 && !r.config.isGiven("backup-include") && line.Summary().FilesRevision > 0 {
		r.roots = []string{"/"} // an older release has shipped files, but not the setting
	}
	if err := r.checkSurvivor(line); err != nil {
		return err
	}
	if err := r.config.writeKeyFiles(r.old); err != nil {
		return err
	}
	if err := r.config.doc.Check(r.c.App.ErrWriter, serverflags.Settings()); err != nil {
		return fmt.Errorf("the member could not start with the restored settings: %w", err)
	}
	return errors.Join(r.config.makeFolder(r.cfg.DataDir), r.config.makeFolder(r.cfg.WALDir))
}

// takeSharedSettings gives old what all members share, as the member has it that has uploaded last. The member of old
// may have been off, or stolen, when that was changed.
func takeSharedSettings(old *archive.Settings, newest archive.Settings) {
	if newest.Token != "" && newest.Token != old.Token {
		old.Token = newest.Token
		if file := old.Flags[serverflags.NotifyURLFileFlag]; old.Files[file] != nil && newest.Files[file] != nil {
			old.Files[file] = newest.Files[file]
		}
	}
	if newest.BackupValues == "" {
		return
	}
	old.BackupValues = newest.BackupValues
	for _, flag := range []string{"backup-interval", "backup-generation", "backup-retention"} {
		old.Flags[flag] = newest.Flags[flag]
		if old.Flags[flag] == "" {
			delete(old.Flags, flag)
		}
	}
}

// takeBucketKeys stores the keys with which the restore has read its bucket, in place of other ones in the backup.
// Those may be revoked by now.
func (r *backupRestore) takeBucketKeys() {
	from, to := r.c.String("from"), cmp.Or(r.config.doc.Value("backup"), r.old.Flags["backup"])
	if !backup.IsBucket(from) || !backup.IsBucket(to) || r.config.isGiven("s3-access-key") {
		return
	}
	given, _ := backupplace.BucketSettings(r.c, backup.DefaultS3(), from) // the place was opened with them
	keys, _ := given.At(from).WithFoundKeys()
	next := backup.S3{Endpoint: cmp.Or(r.old.Flags["s3-endpoint"], keys.Endpoint), Insecure: keys.Insecure}.At(to)
	isInBackup := r.old.S3SecretKey == keys.SecretKey
	for _, content := range r.old.Files {
		isInBackup = isInBackup || bytes.Contains(content, []byte(keys.SecretKey))
	}
	if keys.AccessKey == "" || keys.SessionToken != "" || isInBackup || !keys.SameStore(next) {
		return
	}
	r.config.doc.Set("s3-access-key", serverflags.TextNode(keys.AccessKey))
	r.config.s3Secret = keys.SecretKey
}

// explainSettings says whose settings are restored, and what the backup lacks.
func (r *backupRestore) explainSettings(members []archive.Settings) {
	switch {
	case r.old == nil:
		r.result.warn("the backup has no settings, as with an older limpet: give the old node's flags again. " +
			"Without --backup-include, files are no longer backed up")
	case !r.old.Encrypted:
		r.result.warn("the backup is not encrypted, so it has no secrets and no files. If you run k3s, put its token " +
			"back before you start it: /var/lib/rancher/k3s/server/token")
	}
	if len(members) > 1 && !r.c.IsSet("member") {
		r.result.note(fmt.Sprintf("the backup has the settings of %s; using those of %s (--member chooses others)",
			memberNames(members), printer.Printable(r.old.Name)))
	}
}

// takeToken gives a member without --config-file the token of the backup, unless the operator wants it otherwise.
func (r *backupRestore) takeToken() {
	if r.old == nil || r.cfg.DataDir == "" || r.board != nil {
		return
	}
	r.result.note("the backup also has the member's settings; --config-file restores them")
	_, err := server.StoredToken(r.cfg.DataDir)
	isPlain := func(u string) bool { return strings.HasPrefix(u, "http:") }
	if r.cfg.Token+r.cfg.TokenFile != "" || err == nil || slices.ContainsFunc(r.cfg.AdvertisePeerURLs, isPlain) {
		return
	}
	r.cfg.Token = r.old.Token
	if r.old.HasToken && r.old.Token == "" {
		r.result.note("the backup is not encrypted, so it does not have the token. With another token, k3s over TLS " +
			"needs new certificates: sudo limpet k3s setup")
	}
}

// checkK3sCertificates warns of restored certificates that the new member will not accept.
func (r *backupRestore) checkK3sCertificates() {
	var own []byte
	if token, err := server.StoredAuthority(r.cfg.DataDir); err == nil {
		own, _ = token.CAPEM() // without it, no certificate matches
	}
	for _, path := range r.result.Files {
		if filepath.Base(path) != k3sCAFile {
			continue
		}
		restored, err := os.ReadFile(path)
		if err == nil && !bytes.Equal(certificateKey(restored), certificateKey(own)) {
			r.result.warn("the restored k3s certificates do not match this member's token. Once the member runs, " +
				"create new ones: " + r.k3sConfigCommand(filepath.Dir(path)))
		}
	}
}

// certificateKey returns the public key of the first certificate in PEM, or nil.
func certificateKey(data []byte) []byte {
	block, _ := pem.Decode(data)
	if block == nil {
		return nil
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil
	}
	return cert.RawSubjectPublicKeyInfo
}

func (r *restoreResult) printSettings(w, details io.Writer) {
	if r.Config != nil {
		of := ""
		if r.Member != "" {
			of = " of " + printer.Printable(r.Member)
		}
		_, _ = fmt.Fprintf(details, "the settings%s are in %s:\n", of, r.Config.File)
		for _, change := range r.Config.Changes {
			_, _ = fmt.Fprintf(details, "  %s\n", printer.Printable(change))
		}
	}
	for _, text := range r.SettingsNotes {
		_, _ = fmt.Fprintf(w, "note: %s\n", printer.Printable(text))
	}
	for _, text := range r.SettingsWarnings {
		_, _ = fmt.Fprintf(w, "warning: %s\n", printer.Printable(text))
	}
}
