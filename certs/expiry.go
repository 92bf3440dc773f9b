package certs

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
)

// VisitExpiries calls visit for each file of certificates, with the certificate that ends its use. err is set if the
// file has changed and cannot be read; the certificate is then from its last good content. It does nothing on nil.
func (g *Guard) VisitExpiries(visit func(file string, c *x509.Certificate, err error)) {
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
			visit(w.files[0], slices.MinFunc(chain, byEnd), w.current.Load().err)
			own = append(own, chain...)
		}
	}
	if w := g.trustedCAs; w != nil {
		// A file may keep CAs that are no longer used. The issuers of the own certificates count, or else all CAs.
		// One valid CA among them is enough.
		all := w.get().certs
		issuers := slices.DeleteFunc(slices.Clone(all), func(ca *x509.Certificate) bool {
			return !slices.ContainsFunc(own, func(c *x509.Certificate) bool { return c.CheckSignatureFrom(ca) == nil })
		})
		if len(issuers) == 0 {
			issuers = all
		}
		visit(w.files[0], slices.MaxFunc(issuers, byEnd), w.current.Load().err)
	}
}
