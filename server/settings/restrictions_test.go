package settings

import (
	"fmt"
	"strings"
	"testing"

	"limpet/certs"
)

func TestRestrictionThatAdmitsEveryoneIsRefused(t *testing.T) {
	const plain, secure = "http://127.0.0.1:2379", "https://127.0.0.1:2381"
	for _, c := range []struct {
		urls string
		tls  SideTLS
		want string
	}{
		{plain, SideTLS{ClientAuth: true}, "--client-cert-auth would keep nobody out"},
		{plain, SideTLS{Files: certs.Files{TrustedCA: "ca.crt"}}, "--trusted-ca-file would keep nobody out"},
		{
			plain, SideTLS{ClientAuth: true, Files: certs.Files{TrustedCA: "ca.crt"}},
			"--unset client-cert-auth --unset trusted-ca-file",
		},
		{secure, SideTLS{Files: certs.Files{CRL: "revoked.crl"}}, "clients need no certificate"},
		{secure, SideTLS{AllowedCNs: []string{"app"}}, "clients need no certificate"},

		{plain, SideTLS{}, "<nil>"},
		{secure, SideTLS{ClientAuth: true, AllowedCNs: []string{"app"}}, "<nil>"},
		{plain + "," + secure, SideTLS{ClientAuth: true}, "<nil>"},
		{"unix:///run/limpet.sock", SideTLS{ClientAuth: true}, "<nil>"},
	} {
		cfg := DefaultConfig()
		cfg.DataDir = t.TempDir()
		cfg.AutoTLS = true
		cfg.ListenClientURLs = strings.Split(c.urls, ",")
		cfg.ClientTLS = c.tls

		if err := cfg.Validate(); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s with %+v: got %v, want %s", c.urls, c.tls, err, c.want)
		}
	}
}

// TestRemedyForRestrictionIsComplete makes only the changes that one refusal names.
func TestRemedyForRestrictionIsComplete(t *testing.T) {
	for _, side := range []SideTLS{{ClientAuth: true}, {AllowedCNs: []string{"app"}}} {
		cfg := DefaultConfig()
		cfg.DataDir = t.TempDir()
		cfg.ClientTLS = side
		refusal := fmt.Sprint(cfg.Validate())

		if strings.Contains(refusal, "write https") {
			cfg.ListenClientURLs = []string{"https://127.0.0.1:2379"}
		}
		if strings.Contains(refusal, "add --client-cert-auth") {
			cfg.ClientTLS.ClientAuth = true
		}
		cfg.AutoTLS = strings.Contains(refusal, "--auto-tls")

		if err := cfg.Validate(); err != nil {
			t.Errorf("the remedy in %q leads to: %v", refusal, err)
		}
	}
}
