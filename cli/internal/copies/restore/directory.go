package restore

import (
	"context"
	"slices"
	"strings"

	"limpet/server"
)

// directoryRestore fills the directory of --data-dir.
type directoryRestore struct{ *backupRestore }

func (r directoryRestore) run(ctx context.Context) error {
	if err := r.checkDataDir(); err != nil {
		return err
	}
	if err := r.chooseLine(ctx); err != nil {
		return err
	}
	if _, _, err := r.readMember(ctx, false); err != nil {
		return err
	}
	r.takeToken()
	d, err := r.buildDatabase(ctx)
	if err != nil {
		return err
	}

	if err := r.restoreFiles(ctx, d.filesRev); err != nil {
		return err
	}
	if err := r.fillDirectory(ctx, d); err != nil {
		return err
	}
	return r.printResult()
}

// takeToken gives the member the token of the backup, unless the operator wants it otherwise.
func (r directoryRestore) takeToken() {
	if r.old == nil {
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
