package certs

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
)

// Expiry is a certificate that ends the use of its file.
type Expiry struct {
	File        string
	Certificate *x509.Certificate
	// MayBeUnused is true for a CA in a chain that others may verify without it, as for a cross-signed root.
	MayBeUnused bool
	// Err is set if the file has changed and cannot be read. Certificate is then from its last good content.
	Err error
}

// VisitExpiries calls visit for each file of certificates, and again if a CA that may be unused ends earlier. For
// revocation lists it does so only if they cannot be read, with an empty Certificate. It does nothing on nil.
func (g *Guard) VisitExpiries(visit func(Expiry)) {
	if g == nil {
		return
	}
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	var own []*x509.Certificate
	for _, w := range slices.Compact([]*watchedFiles[*tls.Certificate]{g.serverCert, g.clientCert}) {
		if w != nil {
			pair := w.get()
			chain, _ := x509.ParseCertificates(slices.Concat(pair.Certificate[1:]...)) // handshakes report an error
			chain = append(chain, pair.Leaf)
			first := slices.MinFunc(chain, byEnd)
			if first != pair.Leaf && !g.needsChain(pair.Leaf, chain, first) {
				visit(Expiry{File: w.files[0], Certificate: first, MayBeUnused: true})
				first = pair.Leaf
			}
			visit(Expiry{File: w.files[0], Certificate: first, Err: w.current.Load().err})
			own = append(own, chain...)
		}
	}
	if w := g.trustedCAs; w != nil {
		// A file may keep CAs that are no longer used. The issuers of the own certificates count, or else all CAs.
		// One valid CA among them is enough.
		all := w.get().Certs
		issuers := slices.DeleteFunc(slices.Clone(all), func(ca *x509.Certificate) bool {
			return !slices.ContainsFunc(own, func(c *x509.Certificate) bool { return c.CheckSignatureFrom(ca) == nil })
		})
		if len(issuers) == 0 {
			issuers = all
		}
		visit(Expiry{File: w.files[0], Certificate: slices.MaxFunc(issuers, byEnd), Err: w.current.Load().err})
	}

	if w := g.revoked; w != nil {
		w.get()
		if err := w.current.Load().err; err != nil {
			visit(Expiry{File: w.files[0], Certificate: new(x509.Certificate), MayBeUnused: true, Err: err})
		}
	}
}

// needsChain reports whether the trusted CAs are known to refuse leaf once the certificate first has ended.
func (g *Guard) needsChain(leaf *x509.Certificate, chain []*x509.Certificate, first *x509.Certificate) bool {
	if g.trustedCAs == nil {
		return false
	}
	options := x509.VerifyOptions{
		Roots: g.trustedCAs.get().Pool, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	for _, c := range chain {
		if c != first {
			options.Intermediates.AddCert(c)
		}
	}
	_, err := leaf.Verify(options)
	return err != nil
}
