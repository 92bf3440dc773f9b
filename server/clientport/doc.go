// Package clientport answers: which protocol does a client's connection speak?
//
// As in etcd, gRPC and HTTP share one port, with TLS and without. A Port reads the first bytes of
// each connection and hands it to the server of HTTP/2 or of HTTP/1. TLS ends here: both servers get the
// decrypted connection and the certificate of the client. The server of HTTP/2 serves gRPC, and passes
// each other request to the server of HTTP/1 through Port.DialHTTP.
package clientport
