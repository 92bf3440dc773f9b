package finding

import (
	"crypto/x509"
	"fmt"
	"time"
)

const (
	// certificateNotice is how long before its end a certificate is reported.
	certificateNotice = 30 * 24 * time.Hour
	// restartTime is how long a certificate must still be valid, so that it lasts through a reboot.
	restartTime = 5 * time.Minute
)

// OfCertificate returns the finding about a certificate of owner, if there is one. err is that of reading its file.
// A certificate that may be unused is never called unusable.
func OfCertificate(owner, file string, c *x509.Certificate, mayBeUnused bool, err error) List {
	kind, from, until := CertificateExpires, c.NotBefore.UTC(), c.NotAfter.UTC()
	text := fmt.Sprintf("The certificate %s of %s is valid only from %s until %s UTC.",
		file, owner, from.Format(time.DateTime), until.Format(time.DateTime))
	switch left := time.Until(until); {
	case err != nil:
		kind, text = CertificateUnusable, fmt.Sprintf("A TLS file of %s cannot be read: %v.", owner, err)
	case mayBeUnused && left <= certificateNotice:
		text += " It is a CA in the chain: renew it, or remove it if no client needs it."
	case mayBeUnused:
		return nil
	case left < restartTime || time.Now().Before(from):
		kind, text = CertificateUnusable, text+" Outside that time, new connections fail."
	case left > certificateNotice:
		return nil
	case left > until.Sub(from)/4: // programs that renew short-lived certificates do so when a third is left
		kind = kind.At(Note)
	}
	return List{kind.New(text)}
}
