//go:build linux

package install

import (
	"os"
	"testing"

	"limpet/test/testbed/certtest"
)

// TestFilesOfTheServiceOnly gives a member a certificate and a key at paths that only its service sees.
func TestFilesOfTheServiceOnly(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	m := newSystems(t, 1)[0]
	pair := certtest.NewCA(t, "ca").Issue(certtest.Leaf{})
	for to, from := range map[string]string{"/opt/tls/cert": pair.CertFile, "/root/key": pair.KeyFile} {
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		m.Write(to, string(text), 0o644)
	}
	m.Must(installHere + " --listen-client-urls http://127.0.0.1:2379")

	// The running member does not have these files yet.
	m.Write(dropIn, "[Service]\nBindReadOnlyPaths=/opt/tls:/srv/tls\nLoadCredential=key:/root/key\n", 0o644)
	m.Must("systemctl daemon-reload")
	const flags = " --listen-metrics-urls https://127.0.0.1:2381 --cert-file /srv/tls/cert " +
		"--key-file /run/credentials/limpet.service/key"
	m.checkEffect("limpet", installHere+flags, restarts)
	m.checkEffect("limpet", installHere+flags, doesNothing)
	m.Must(configSet + "--restart --max-txn-ops 200")
	if got := m.Must("limpet facts start-refusal /etc/limpet/config.yaml"); got != "" {
		t.Errorf("a package would not restart the member: %s", got)
	}

	// The running member still has the key, but the next one would not.
	m.Must("mv /root/key /root/away")
	m.checkRefusals(map[string]string{"--max-txn-ops 300": "/root/key"})

	// Nothing tells limpet of a file that the service makes for itself.
	m.Write(dropIn, "[Service]\nBindReadOnlyPaths=/opt/tls:/srv/tls\n"+
		"ExecStartPre=+install -o limpet /root/away /run/limpet/key\n", 0o644)
	const made = " --key-file /run/limpet/key"
	said := m.Start("install.sh", installHere+made).MustFail("would not start again")
	m.checkEffect("limpet", printedCommand(t, said, `INSTALL_LIMPET_FORCE_RESTART=true`)+" "+installHere+made, restarts)
}
