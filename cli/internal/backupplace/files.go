package backupplace

import (
	"context"

	"limpet/archive"
	"limpet/server"
)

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
