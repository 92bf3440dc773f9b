//go:build linux

package install

import (
	"testing"
)

// TestBackupWithOnlyThePublicKey enables a backup whose recovery key the command never gets.
func TestBackupWithOnlyThePublicKey(t *testing.T) {
	t.Parallel()
	m := newBoardsForBackup(t, 1)[0]
	m.Must(mountNAS)
	m.AsUser(new(Mirror), "sh install.sh").MustSucceed()
	m.Must("limpet put a 1; limpet backup key >/root/keys; limpet backup key >/root/other-keys")

	m.Must("key=$(grep -o 'age1[a-z0-9]*' /root/keys); limpet backup enable --backup-public-key $key " + backupFolder)
	m.waitOutput("limpet backup status", "up to date")
	m.Must("limpet backup verify --recovery-key-file /root/keys")
	m.Start("verify", "limpet backup verify --recovery-key-file /root/other-keys").MustFail("recovery key")
}
