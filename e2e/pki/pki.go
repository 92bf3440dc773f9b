// Package pki gives the end-to-end tests the certificates of limpet's package certs/certtest.
//
// It reaches that package by a symbolic link. If this module required limpet's, etcd would be built with limpet's
// versions of gRPC and other libraries, and not with those of its release.
package pki

import (
	"testing"

	"limpet/certs/certtest"
)

// Usages of certificates.
var (
	Client = certtest.Client
	Server = certtest.Server
	Both   = certtest.Both
)

type (
	// CA is a certificate authority.
	CA = certtest.CA
	// Pair is a certificate and its key.
	Pair = certtest.Pair
	// Leaf describes a certificate.
	Leaf = certtest.Leaf
)

// New creates an authority. Its files are removed after the test.
func New(t testing.TB, cn string) *CA {
	t.Helper()
	return certtest.NewCA(t, cn)
}
