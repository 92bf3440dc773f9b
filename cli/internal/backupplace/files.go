package backupplace

import (
	"context"

	"limpet/archive"
	"limpet/cli/internal/k3s"
	"limpet/server"
)

// WithFiles is InUse with the paths that this board sends. Only files of root decide about those.
func WithFiles(ctx context.Context, cfg *server.Config) server.Backup {
	b := InUse(ctx, cfg)
	d := k3s.Installed()
	b.Include = d.WithBackupPaths(b.Include, cfg.K3s)
	if cfg.K3s && d.IsElsewhere(k3s.Member{Config: cfg}) { // its token must not replace the one that opens the data
		b.Include = d.OtherPaths(b.Include)
	}
	if b.Place == "" || b.PublicKey == "" {
		b.Include = nil
	}
	return b
}

// SendFiles encrypts files, and returns when the member in dir has them in its place.
func SendFiles(ctx context.Context, dir string, bundle archive.Bundle, publicKey string) error {
	key, err := archive.ParsePublicKey(publicKey)
	if err != nil {
		return err
	}
	sealed, version, err := bundle.Seal(key)
	if err != nil {
		return err
	}
	return server.AdminOf(dir).BackUpFiles(ctx, sealed, version)
}
