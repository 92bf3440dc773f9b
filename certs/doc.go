// Package certs answers: which certificate does a listener present, and which ones does it accept?
//
// A Guard presents a certificate, from files or issued by the cluster's CA, and verifies those of the other
// side: with a file of CAs, a revocation list, common names, and host names. To the other side it behaves like
// etcd's client/pkg/v3/transport, with these differences:
//
//   - Changed files are read again. If a file cannot be read, its last good content stays in use, and the error
//     is logged once.
//   - Between members, both sides present a certificate, and it must be valid for servers and for clients.
//   - A revocation list may also be PEM.
//   - A block of another PEM file that cannot be used is logged, if the file also has a usable one.
//
// The package does not depend on flags, tokens or listeners.
package certs
