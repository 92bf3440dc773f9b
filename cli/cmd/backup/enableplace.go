package backup

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"

	"limpet/backup/place"
	"limpet/cli/copies"
	"limpet/cli/copies/recoverykey"
	"limpet/cli/printer"
)

// openPlace puts the place into the settings, and tries a bucket. A folder must be tried as the user of the service,
// which package change does.
func (e *backupEnabler) openPlace(ctx context.Context) error {
	member := e.old.Snapshots.S3
	store, err := e.bucketSettings(ctx, member)
	if err != nil {
		return err
	}
	if e.objects, err = place.OpenObjects(e.place, store); err != nil {
		return err
	}
	e.place, e.store = place.FullPlace(e.place, store), store
	e.change.Set("backup", e.place)
	e.change.Destination = e.objects
	isBucket := place.IsBucket(e.place)
	if isBucket && member.Given() && !member.SameStore(store) {
		return errors.New("the member's snapshots go to another S3 endpoint, and a member supports only one " +
			"endpoint: use the same endpoint for the backup")
	}
	for name := range e.change.Flags() {
		if strings.HasPrefix(name, "s3-") && !member.Given() && (!isBucket || !member.SameStore(store)) {
			e.change.Unset(name) // it was for the place before
		}
	}
	if !isBucket {
		return nil
	}

	if err := e.tryBucket(ctx); err != nil {
		return err
	}
	return e.storeBucketSettings(store)
}

// bucketSettings returns the store of the place. Its keys come from flags, variables, the member, root's files or the
// terminal, in this order.
func (e *backupEnabler) bucketSettings(ctx context.Context, member place.S3) (store place.S3, err error) {
	if !place.IsBucket(e.place) {
		return store, nil
	}
	if os.Getenv("AWS_ACCESS_KEY_ID") != "" {
		member.AccessKey, member.SecretKey, member.SecretKeyFile, member.CredentialsFile = "", "", "", ""
	}
	store, err = e.opts.BucketSettings(member, e.place)
	if err = cmp.Or(err, place.CheckPlace(e.place, store)); err != nil {
		return store, err
	}
	store = store.At(e.place)
	if store.CredentialsFile != "" && store.CredentialsFile == member.CredentialsFile {
		return store, nil // another program may renew that file
	}
	store, err = store.WithFoundKeys()
	if err == nil && store.AccessKey == "" && printer.IsTerminal(os.Stdin) {
		if store.AccessKey, err = recoverykey.Ask(ctx, "The bucket's access key ID (not shown):"); err == nil {
			store.SecretKey, err = recoverykey.Ask(ctx, "Its secret key (not shown):")
		}
	}
	switch {
	case err != nil:
	case store.AccessKey == "":
		err = errors.New("the bucket's credentials are missing: give --s3-credentials-file FILE. " +
			"sudo drops variables, unless you write sudo --preserve-env=AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY")
	case store.SessionToken != "":
		err = errors.New("temporary credentials would expire and stop the backup: omit the session token")
	}
	return store, err
}

func (e *backupEnabler) tryBucket(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	name := "trial-" + e.report.Member
	if err := e.objects.Write(ctx, name, []byte("limpet backup enable has tested this destination.\n")); err != nil {
		return err
	}
	_, readErr := e.objects.Read(ctx, name, 1)
	_, listErr := e.objects.Entries(ctx, "", 0)
	if err := e.objects.Remove(ctx, name); err != nil {
		printFact(e.out, "warning", "old generations cannot be removed: %v", err)
	}
	return cmp.Or(readErr, listErr)
}

// storeBucketSettings copies the keys and the authority, since the service cannot read the files of a user.
func (e *backupEnabler) storeBucketSettings(store place.S3) error {
	if store.CredentialsFile == "" {
		e.change.Unset("s3-credentials-file")
		e.change.Set("s3-access-key", store.AccessKey)
		e.change.SetSecret("s3-secret-key-file", copies.S3SecretCopy, store.SecretKey+"\n")
	}
	if e.opts.S3.HasTimeout {
		e.change.Set("s3-timeout", store.Timeout.String())
	}
	if store.SkipVerify {
		e.change.Unset("s3-endpoint-ca")
		e.change.Set("s3-skip-ssl-verify", "true")
		return nil
	}
	e.change.Unset("s3-skip-ssl-verify")
	if store.CAFile == "" || store.CAFile == e.change.Value("s3-endpoint-ca") {
		return nil
	}
	authority, err := os.ReadFile(store.CAFile)
	e.change.SetSecret("s3-endpoint-ca", copies.S3CACopy, string(authority))
	return err
}
