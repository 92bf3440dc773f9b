package setup

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"limpet/certs/trust"
	"limpet/internal/safefile"
)

// issued is a new certificate with its key, and the CAs that verify it. All are in PEM.
type issued struct{ cert, key, ca []byte }

// write writes PREFIX.key, and then PREFIX.crt. Without force, it keeps files that are as good as the new ones, and
// refuses to replace others. Root gives new files to the owner of the directory, so that a user of sudo can copy them.
func (n issued) write(prefix string, force bool) (isKept bool, _ error) {
	certFile, keyFile := prefix+".crt", prefix+".key"
	if _, err := os.Lstat(certFile); err == nil && !force {
		if err := n.compare(certFile, keyFile); err != nil {
			return false, fmt.Errorf("%s exists, but %w: choose another name, or replace it with --force",
				certFile, err)
		}
		return true, nil
	}

	for _, file := range []string{keyFile, certFile} {
		if err := CheckWritable(file, force); err != nil {
			return false, err
		}
	}
	if err := safefile.Write(keyFile, n.key); err != nil {
		return false, err
	}
	if err := writePublicFile(certFile, n.cert); err != nil {
		return false, err
	}

	owner, err := safefile.OwnerOf(filepath.Dir(keyFile))
	if owner != nil { // FAT and NFS may refuse that, and the files are still usable
		_ = os.Lchown(keyFile, owner.UID, owner.GID)
		_ = os.Lchown(certFile, owner.UID, owner.GID)
	}
	return false, err
}

// compare returns how the certificate in the files differs from the new one, apart from its key and serial number.
// It uses no clock, since a board may have none.
func (n issued) compare(certFile, keyFile string) error {
	wanted, err := tls.X509KeyPair(n.cert, n.key)
	if err != nil {
		return err
	}
	found, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		return fmt.Errorf("it cannot be used with its key (%w)", err)
	}

	want, got := wanted.Leaf, found.Leaf
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(n.ca)
	options := x509.VerifyOptions{Roots: roots, KeyUsages: want.ExtKeyUsage, CurrentTime: trust.ValidTime()}
	_, verifyErr := got.Verify(options)

	switch {
	case !slices.Equal(got.ExtKeyUsage, want.ExtKeyUsage):
		return errors.New("it has another purpose (client or server)")
	case got.NotAfter.Before(want.NotAfter):
		return errors.New("it expires on " + got.NotAfter.Format(time.DateOnly))
	case verifyErr != nil, !bytes.Equal(got.RawIssuer, want.RawIssuer):
		return errors.New("it is from another CA, such as that of another cluster or of an earlier token")
	case got.Subject.CommonName != want.Subject.CommonName:
		return fmt.Errorf("its common name is %q", got.Subject.CommonName)
	case !slices.Equal(alternativeNames(got), alternativeNames(want)):
		return fmt.Errorf("its alternative names are %q", alternativeNames(got))
	}
	return nil
}

// alternativeNames returns the host names and addresses of a certificate, sorted.
func alternativeNames(cert *x509.Certificate) []string {
	names := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkReplaceable is CheckWritable for a file that may already have the content that it is to get.
func checkReplaceable(file string, content []byte, force bool) error {
	info, err := os.Stat(file)
	if err == nil && info.Mode().IsRegular() && info.Size() == int64(len(content)) {
		had, err := os.ReadFile(file)
		isSame := err == nil && bytes.Equal(had, content)
		force = force || isSame
	}
	return CheckWritable(file, force)
}
