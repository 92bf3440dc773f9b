package certs

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"limpet/textfile"
)

// Files has the paths of the files of one side. Empty paths are not used.
type Files struct {
	Cert, Key             string
	CallerCert, CallerKey string // presented by a member that connects to another; empty: Cert and Key
	TrustedCA             string // accepted CAs; empty: Config.Authority, or the CAs of the system
	CRL                   string // revocation lists, DER or PEM
}

// ReadPair reads a certificate with its chain, and its key.
func ReadPair(certFile, keyFile string) (*tls.Certificate, error) {
	cert, err := textfile.Read(certFile)
	if err != nil {
		return nil, err
	}
	key, err := textfile.Read(keyFile)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%s and %s are not a certificate and its key: %w", certFile, keyFile, err)
	}
	return &pair, nil
}

// bundle has the certificates of at least one CA.
type bundle struct {
	certs []*x509.Certificate
	pool  *x509.CertPool // the same
}

// readBundle reads the certificates of CAs from a PEM file.
func readBundle(file string) (*bundle, error) {
	rest, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	b := &bundle{pool: x509.NewCertPool()}
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		b.pool.AddCert(cert)
		b.certs = append(b.certs, cert)
	}
	if len(b.certs) == 0 {
		return nil, fmt.Errorf("%s holds no certificate in PEM", file)
	}
	return b, nil
}

// errMemberUsages says that a new certificate is needed, since its usages cannot be changed.
var errMemberUsages = errors.New("its extended key usages do not allow both server and client authentication. " +
	"Use a certificate that allows both, or that has no extended key usages")

// allowsBothUsages reports whether both sides of a connection may present the certificate.
func allowsBothUsages(c *x509.Certificate) bool {
	if len(c.ExtKeyUsage) == 0 && len(c.UnknownExtKeyUsage) == 0 {
		return true
	}
	has := func(u x509.ExtKeyUsage) bool { return slices.Contains(c.ExtKeyUsage, u) }
	return has(x509.ExtKeyUsageAny) || has(x509.ExtKeyUsageServerAuth) && has(x509.ExtKeyUsageClientAuth)
}
