package certs

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
)

// Limits has the allowed versions and cipher suites of TLS.
type Limits struct {
	Min, Max uint16   // versions as in crypto/tls; Max 0: the newest
	Ciphers  []uint16 // for TLS 1.2; empty: the defaults of Go
}

// oldCipherNames has names that etcd accepts besides those of crypto/tls.
var oldCipherNames = map[string]uint16{
	"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305":   tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
	"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
}

// ParseLimits parses versions, TLS1.2 or TLS1.3, and names of cipher suites. If a version is empty, the
// default applies: 1.2 as the oldest, no limit for the newest. The errors are those of etcd
// (embed.Config.Validate, tlsutil).
func ParseLimits(oldest, newest string, ciphers []string) (l Limits, err error) {
	if l.Min, err = parseVersion(oldest); err != nil {
		return l, err
	}
	if l.Max, err = parseVersion(newest); err != nil {
		return l, err
	}
	if l.Max != 0 && l.Min > l.Max {
		return l, fmt.Errorf("min version (%s) is greater than max version (%s)", oldest, newest)
	}
	if l.Min == tls.VersionTLS13 && len(ciphers) > 0 {
		return l, errors.New("cipher suites cannot be configured when only TLS1.3 is enabled")
	}
	l.Min = cmp.Or(l.Min, tls.VersionTLS12)
	for _, name := range ciphers {
		id, ok := findCipher(name)
		if !ok {
			return l, fmt.Errorf("unexpected TLS cipher suite %q", name)
		}
		l.Ciphers = append(l.Ciphers, id)
	}
	return l, nil
}

func parseVersion(name string) (uint16, error) {
	switch name {
	case "":
		return 0, nil
	case "TLS1.2":
		return tls.VersionTLS12, nil
	case "TLS1.3":
		return tls.VersionTLS13, nil
	}
	return 0, fmt.Errorf("unexpected TLS version %q (must be one of: TLS1.2, TLS1.3)", name)
}

func findCipher(name string) (uint16, bool) {
	for _, c := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		if c.Name == name {
			return c.ID, true
		}
	}
	id, ok := oldCipherNames[name]
	return id, ok
}
