package trust

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"fmt"
	"strings"
)

// browserName begins the name of an authority for browsers.
const browserName = "limpet browsers "

// IsForBrowser reports whether a verified certificate comes from such an authority.
func IsForBrowser(cert *x509.Certificate) bool {
	return strings.HasPrefix(cert.Issuer.CommonName, browserName)
}

// browserAuthority returns the authority for browsers, which do not support Ed25519. The cluster's authority does
// not certify it, so no peer port accepts its certificates.
//
// Its name has the fingerprint, since browsers refuse two certificates with the same issuer and serial number.
func (t Token) browserAuthority() (*authority, error) {
	for try := 0; ; try++ { // one in 2³² numbers is too large for a key
		key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), t.derive(fmt.Sprint("limpet browser ca 1 ", try)))
		if err == nil {
			return newAuthority(key, browserName+t.Fingerprint())
		}
	}
}

// Issuer returns the cluster's authority, or the one for browsers.
func (t Token) Issuer(browser bool) Issuer {
	if browser {
		return Issuer{t.browserAuthority}
	}
	return Issuer{t.authority}
}

// BrowserCAs is like CAs, for the authorities for browsers.
func (k *Keyring) BrowserCAs() *x509.CertPool { return k.state.Load().browsers.roots.Clone() }

// BrowserChain is like Chain, for the authorities for browsers.
func (k *Keyring) BrowserChain() [][]byte { return k.state.Load().browsers.chain }
