package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"limpet/server/servertest"
)

// TestEraseKeepsALink has a data directory on another disk. Without the link, the next member would not use that disk.
func TestEraseKeepsALink(t *testing.T) {
	link := filepath.Join(t.TempDir(), "limpet")
	if err := os.Symlink(servertest.Folder(t, servertest.Files{identityFile: goodIdentity}), link); err != nil {
		t.Fatal(err)
	}

	if left, err := Erase(link); len(left) > 0 || err != nil {
		t.Fatalf("Erase has left %v: %v", left, err)
	}
	if entries, err := os.ReadDir(link); len(entries) > 0 || err != nil {
		t.Errorf("got %v and %v, want a link to an empty directory", entries, err)
	}
}
