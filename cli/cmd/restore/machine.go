package restore

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"limpet/backup"
	"limpet/cli/cmd/setup"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/copies/newmember"
	"limpet/cli/printer"
	"limpet/cli/serverflags"
	"limpet/internal/safefile"
	"limpet/server/authmark"
	"limpet/sqlstore"
)

// machineRestore has the steps that only machineJob and survivorJob have. install.sh gives their --config-file.
type machineRestore struct{ *backupRestore }

// inspectDisk finds out what install.sh restores onto. Only install.sh gets survivorJob, since it has checked that no
// service runs.
func (r machineRestore) inspectDisk(context.Context) error {
	switch {
	case !newmember.InstallerRestores():
	case hasWholeMember(r.cfg.DataDir):
		r.job = survivorJob
		r.files.keepsPresent = true
	case r.config.file == connect.InstalledConfigFile:
		r.files.isNewK3sCard = r.restoresK3s()
	}
	return nil
}

// makeParents makes the directory in which the database is built.
func (r machineRestore) makeParents(context.Context) error {
	return r.config.makeParents(r.cfg.DataDir)
}

// writeSettings writes the configuration file and the token. A new member gets the shared backup settings, too.
func (r machineRestore) writeSettings(context.Context) error {
	if r.old != nil {
		r.restoring.BackupValues = r.old.BackupValues
	}
	return r.config.write()
}

// reviewSettings decides what the operator is told about the settings of the new member.
func (r machineRestore) reviewSettings(ctx context.Context) error {
	// The configuration file has the backup that the operator wants.
	r.result.OldBackup = nil
	// The settings are the newest, but k3s's files may be older.
	setup.WarnOfMemberSettings(ctx, r.opts.Err, r.config.file)
	return nil
}

// markLostAuth keeps the member from serving an earlier state without authentication, if the newest one has it. The
// restored settings are the newest, and so have the ports that relied on it. The check reads all changes since the
// backup's last full copy, so it is left out for a member whose ports all require certificates, as for k3s.
func (r machineRestore) markLostAuth(ctx context.Context) error {
	dir := r.cfg.DataDir
	_, merged, _ := r.config.doc.Read() // writeAndCheckKeys has checked the settings
	if r.target == (backup.Target{}) || len(merged.OpenClientURLs()) == 0 {
		return nil
	}
	r.line.Progress = nil // its line is gone
	if authmark.IsOnIn(ctx, sqlstore.FileSource(r.restoring.Database)) || !authmark.IsOnIn(ctx, r.line.Source()) {
		return nil
	}

	if err := r.written.beforeWrite(filepath.Join(dir, authmark.FileName)); err != nil {
		return err
	}
	if err := safefile.MakeDirs(dir, 0o700); err != nil {
		return err
	}
	return authmark.Mark{State: authmark.On}.Save(dir)
}

// mergeSettings finds the member's new settings and the files to restore. It writes nothing.
func (r machineRestore) mergeSettings(context.Context) error {
	lacksNewestKey := r.old != nil && r.old.Encrypted && r.line.PublicKey() == "" && len(r.line.Summary().Ranges) > 0
	if lacksNewestKey && !r.config.isGiven("backup-public-key") && !r.config.isTrial() {
		return errors.New("the cluster has replaced this recovery key, so the restore would bring back old secrets. " +
			"Put the old and the new recovery key into one file. If the new one is lost, give --backup-public-key")
	}
	r.explainSettings()

	if err := r.copyBucketFiles(); err != nil {
		return err
	}
	if r.old != nil {
		r.takeBucketKeys()
	}
	if err := r.config.merge(r.old, r.replaces, r.opts.place, r.line.PublicKey()); err != nil {
		return err
	}
	if err := r.config.checkEncrypted(r.old, r.opts.place); err != nil {
		return err
	}
	r.config.apply(&r.cfg)

	r.files.own = r.config.ownFiles(r.old)
	if len(r.files.roots) == 0 {
		r.files.roots = r.config.includes(r.old)
	}
	isUnknown := r.old == nil && len(r.files.roots) == 0 && !r.config.isGiven("backup-include")
	if isUnknown && r.line.Summary().FilesRevision > 0 {
		r.files.roots = []string{"/"} // an older release has shipped files, but not the setting
	}
	return nil
}

// writeAndCheckKeys has the only writes that come before a refusal: the checks of the settings and of the site read the
// key files.
func (r machineRestore) writeAndCheckKeys(context.Context) error {
	source := "cluster " + r.line.Cluster()
	if r.old != nil {
		source += ", member " + printer.Printable(r.old.Name) + ","
	}
	if err := r.written.useMarker(r.config.file+".restoring", source); err != nil {
		return err
	}

	if err := r.config.writeKeyFiles(r.old); err != nil {
		return err
	}
	if err := r.config.doc.Check(r.opts.Err, serverflags.Settings()); err != nil {
		remedy := ". To change a setting, give its flag or --unset KEY after --"
		if newmember.InstallerRestores() {
			remedy = "" // install.sh takes these flags without --
		}
		return fmt.Errorf("the member could not start with the restored settings: %w%s", err, remedy)
	}
	return nil
}

// checkSite is the function checkSite for a member with the merged settings. It only warns unless the member is for
// the installed service: files in another directory harm nothing, and the member looks again when it starts.
func (r machineRestore) checkSite(ctx context.Context) error {
	r.restoring.Site.IsTrial = r.config.isTrial()
	cfg := r.cfg
	flags := r.config.doc.Flags()
	cfg.ClusterName, cfg.PeerInterfaces = flags["cluster-name"], cmdline.SplitList(flags["peer-interface"])
	if urls := flags["listen-peer-urls"]; urls != "" {
		cfg.ListenPeerURLs = cmdline.SplitList(urls)
	}
	cfg.PeerTLS.Cert, cfg.PeerTLS.Key = flags["peer-cert-file"], flags["peer-key-file"]
	cfg.PeerTLS.TrustedCA = flags["peer-trusted-ca-file"]
	err := checkSite(ctx, r.opts.options, cfg, &r.restoring)
	isForService := newmember.InstallerStarts() || r.config.file == connect.InstalledConfigFile
	if err != nil && !isForService {
		r.result.warn("the cluster of this backup may still run: stop it before you start the restored member, " +
			"or see limpet help restore/rehearse-a-restore")
		return ctx.Err()
	}
	return err
}

// explainSettings says whose settings are restored, and what the backup lacks.
func (r machineRestore) explainSettings() {
	switch {
	case r.old == nil:
		r.result.warn("the backup has no settings, as with an older limpet: give the old node's flags again. " +
			"Without --backup-include, files are no longer backed up")
	case !r.old.Encrypted:
		r.result.warn("the backup is not encrypted, so it has no secrets and no files. If you run k3s, put its token " +
			"back before you start it: /var/lib/rancher/k3s/server/token")
	}
	if len(r.members) > 1 && r.opts.member == "" {
		r.result.note(fmt.Sprintf("the backup has the settings of %s; using those of %s (--member chooses others)",
			memberNames(r.members), printer.Printable(r.old.Name)))
	}
}
