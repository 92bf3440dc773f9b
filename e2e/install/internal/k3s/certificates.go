//go:build linux

package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"time"
)

// issuedBy has the certificates of each CA.
var issuedBy = map[string][]string{
	"server-ca":         {"serving-kube-apiserver"},
	"client-ca":         {"client-admin", "client-kube-apiserver"},
	"request-header-ca": {"client-auth-proxy"},
	"etcd/server-ca":    {"etcd/client", "etcd/server-client"},
}

// generateCertificates creates the missing CAs in dir, and issues all other certificates again.
func generateCertificates(dir string, addresses []string) {
	if !exists(dir + "service.key") {
		generateKey(dir + "service.key")
	}
	leaf := x509.Certificate{
		Subject:     pkix.Name{CommonName: "system:admin", Organization: []string{"system:masters"}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	for _, address := range append([]string{"127.0.0.1", ownIP()}, addresses...) {
		if ip := net.ParseIP(address); ip != nil {
			leaf.IPAddresses = append(leaf.IPAddresses, ip)
		}
	}
	for name, leaves := range issuedBy {
		if !exists(dir + name + ".crt") {
			template := x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true}
			issue(dir+name, template, nil)
		}
		ca := must(tls.LoadX509KeyPair(dir+name+".crt", dir+name+".key"))
		for _, file := range leaves {
			issue(dir+file, leaf, &ca)
		}
	}
}

// issue writes path.crt and path.key. Without a CA, the certificate is self-signed.
func issue(path string, template x509.Certificate, ca *tls.Certificate) {
	key := generateKey(path + ".key")
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	if ca == nil {
		ca = &tls.Certificate{Leaf: &template, PrivateKey: key}
	}
	der := must(x509.CreateCertificate(rand.Reader, &template, ca.Leaf, key.Public(), ca.PrivateKey))
	writeFile(path+".crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func generateKey(path string) *ecdsa.PrivateKey {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	writeFile(path, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(key))}))
	return key
}

func kubeconfig(dir string) []byte {
	data := func(name string) string { return base64.StdEncoding.EncodeToString(must(os.ReadFile(dir + name))) }
	return fmt.Appendf(nil, `current-context: c
contexts: [{name: c, context: {cluster: c, user: c}}]
clusters: [{name: c, cluster: {server: "https://127.0.0.1:6443", certificate-authority-data: %s}}]
users: [{name: c, user: {client-certificate-data: %s, client-key-data: %s}}]
`, data("server-ca.crt"), data("client-admin.crt"), data("client-admin.key"))
}
