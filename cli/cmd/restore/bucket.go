package restore

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"limpet/backup/place"
	"limpet/cli/copies"
	"limpet/cli/serverflags"
	"limpet/internal/safefile"
	"limpet/internal/textfile"
)

// The service gets copies of a bucket's keys and CA, as from limpet backup enable. It cannot read the operator's files,
// and the operator may delete them.

// copyBucketFiles replaces the files that the command line names by their content.
func (r machineRestore) copyBucketFiles() (err error) {
	config := r.config
	if file := r.operatorsFile("s3-credentials-file", r.opts.S3.HasCredentialsFile); file != "" {
		keys, err := place.S3{CredentialsFile: file}.WithFoundKeys()
		if err != nil {
			return err
		}
		config.doc.Unset("s3-credentials-file")
		if keys.SessionToken == "" { // temporary keys are for the restore only
			config.doc.Set("s3-access-key", serverflags.TextNode(keys.AccessKey))
			config.doc.Unset("s3-secret-key-file")
			config.s3Secret = keys.SecretKey
		}
	}

	if file := r.operatorsFile("s3-secret-key-file", r.opts.S3.HasSecretKeyFile); file != "" {
		secret, err := textfile.Read(file)
		if err != nil {
			return fmt.Errorf("--s3-secret-key-file: %w", err)
		}
		config.doc.Unset("s3-secret-key-file")
		config.s3Secret = strings.TrimSpace(string(secret))
	}

	if file := r.operatorsFile("s3-endpoint-ca", r.opts.S3.HasCA); file != "" {
		if config.s3CA, err = os.ReadFile(file); err != nil {
			return fmt.Errorf("--s3-endpoint-ca: %w", err)
		}
		config.doc.Set("s3-endpoint-ca", serverflags.TextNode(config.beside(copies.S3CACopy)))
	}
	return nil
}

// operatorsFile returns the file of a flag if that is given, or "". It also returns "" if that file is already the
// member's setting and the service can read it: another program may renew it.
func (r machineRestore) operatorsFile(flag string, isGiven bool) string {
	if !isGiven {
		return ""
	}

	file := r.config.doc.Value(flag)
	isInBackup := r.old != nil && r.old.Flags[flag] == file
	isSetting := isInBackup || r.config.flagsBefore[flag] == file
	if isSetting && mayRead(r.config.owner, file) {
		return ""
	}
	return file
}

// mayRead looks only at the mode of the file. owner is nil for the user of this process.
func mayRead(owner *safefile.Owner, file string) bool {
	info, err := os.Stat(file)
	if owner == nil || err != nil {
		return true // a missing file may come from the backup
	}

	stat := info.Sys().(*syscall.Stat_t)
	isInGroup := int(stat.Gid) == owner.GID && info.Mode()&0o040 != 0
	return int(stat.Uid) == owner.UID || isInGroup || info.Mode()&0o004 != 0
}

// takeBucketKeys stores the keys with which the restore has read its bucket, in place of other ones in the backup.
// Those may be revoked by now.
func (r machineRestore) takeBucketKeys() {
	from, to := r.opts.place, cmp.Or(r.config.doc.Value("backup"), r.old.Flags["backup"])
	if !place.IsBucket(from) || !place.IsBucket(to) || r.config.isGiven("s3-access-key") {
		return
	}
	given, _ := r.opts.BucketSettings(place.DefaultS3(), from) // the place was opened with them
	keys, _ := given.At(from).WithFoundKeys()
	next := place.S3{Endpoint: cmp.Or(r.old.Flags["s3-endpoint"], keys.Endpoint), Insecure: keys.Insecure}.At(to)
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

// waitWhileBusy makes the command wait for an object store that is busy, and say so.
func waitWhileBusy(c *cli.Context) {
	c.Context = place.WaitWhileBusy(c.Context, func(line string) {
		_, _ = fmt.Fprintf(c.App.ErrWriter, "limpet: %s\n", line)
	})
}
