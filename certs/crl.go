package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"limpet/textfile"
)

// revocations has the revoked serial numbers, by the name of the CA that has issued the list.
type revocations map[string]map[string]bool

// has reports whether a certificate is revoked. Two CAs often use the same serial numbers, so the lists of the
// certificate's own CA decide. If that CA has none, every list counts, as in etcd (transport.checkCRL).
func (r revocations) has(c *x509.Certificate) bool {
	serial := c.SerialNumber.Text(16)
	if own, ok := r[c.Issuer.String()]; ok {
		return own[serial]
	}

	for _, other := range r {
		if other[serial] {
			return true
		}
	}
	return false
}

// readCRLs reads all revocation lists in a file. As in etcd, their signatures and dates do not matter.
func readCRLs(file string) (revocations, error) {
	data, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	revoked, err := parseCRLs(data)
	if err != nil {
		return nil, fmt.Errorf("%s is not a revocation list, or has a damaged one: %w", file, err)
	}
	return revoked, nil
}

const (
	pemBegin = "-----BEGIN "
	padding  = " \t\r\n\x00" // may follow a list
)

// parseCRLs parses one or more lists that were joined, as by cat. They must all be DER, or all be PEM.
func parseCRLs(data []byte) (_ revocations, err error) {
	if bytes.Contains(data, []byte(pemBegin)) {
		if data, err = joinCRLBlocks(string(data)); err != nil {
			return nil, err
		}
	}

	revoked := revocations{}
	for len(data) > 0 || len(revoked) == 0 {
		list, err := x509.ParseRevocationList(data) // it ignores what follows the list
		if err != nil {
			return nil, err
		}
		data = bytes.TrimLeft(data[len(list.Raw):], padding)

		issuer := list.Issuer.String()
		if revoked[issuer] == nil {
			revoked[issuer] = map[string]bool{}
		}
		for _, e := range list.RevokedCertificateEntries {
			revoked[issuer][e.SerialNumber.Text(16)] = true
		}
	}
	return revoked, nil
}

// joinCRLBlocks returns the content of the PEM blocks that are revocation lists. It decodes each block by itself,
// because pem.Decode skips a damaged one without an error.
func joinCRLBlocks(text string) (der []byte, err error) {
	isComment := func(line string) bool { return strings.HasPrefix(line, "#") }
	text = strings.Join(slices.DeleteFunc(strings.Split(text, "\n"), isComment), "\n")

	blocks := strings.Split(text, pemBegin)[1:]
	hasBinary := strings.ContainsAny(strings.TrimRight(text, padding), "\x00\x02") // as each list in DER or UTF-16
	if hasBinary || strings.Count(text, "-----END ") != len(blocks) {
		return nil, errors.New("each list must be a whole PEM block; openssl crl converts DER")
	}

	for i, encoded := range blocks {
		block, _ := pem.Decode([]byte(pemBegin + encoded))
		if block == nil {
			return nil, fmt.Errorf("PEM block %d is damaged", i+1)
		}
		if strings.Contains(block.Type, "CRL") || strings.Contains(block.Type, "REVOCATION") {
			der = append(der, block.Bytes...)
		}
	}
	return der, nil
}
