package trust

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"testing"
)

// TestAuthoritiesDoNotChange checks that every member and every release derives the certificates that clients
// have stored.
func TestAuthoritiesDoNotChange(t *testing.T) {
	for browser, want := range map[bool]string{false: "7945f5ea3aacb1ca", true: "a705ba678702a3d4"} {
		ca, err := parse(t, "000102030405060708090a0b0c0d0e0f").Issuer(browser).CAPEM()
		if got := fmt.Sprintf("%.8x", sha256.Sum256(ca)); err != nil || got != want {
			t.Errorf("browser %v: got hash %s, %v, want %s", browser, got, err, want)
		}
	}
}

// TestBrowserAuthorityIsNotForPeers checks that the peer port refuses even a certificate that names a member.
func TestBrowserAuthorityIsNotForPeers(t *testing.T) {
	ca, err := parse(t, tokenText).browserAuthority()
	if err != nil {
		t.Fatal(err)
	}
	shown, err := ca.memberCertificate(1)
	if err != nil {
		t.Fatal(err)
	}
	k := keyring(t, tokenText, tokenText+"ff")
	shown.Certificate = append(append(shown.Certificate, ca.cert.Raw), k.BrowserChain()...)
	for want, port := range map[error]*tls.Config{ErrNotMember: k.MemberTLS(2), errNotWitness: k.TLSForWitness(2)} {
		caller := memberTLS(t, tokenText)
		caller.NextProtos = port.NextProtos
		caller.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return shown, nil }
		if got, _ := handshake(t, port, caller); !errors.Is(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
