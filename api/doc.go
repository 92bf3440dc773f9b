// Package api answers: how does a member serve etcd's v3 gRPC API?
//
// It checks requests, passes them to raftfsm, watch and lease, fills in response headers, and translates errors
// to those of etcd. Codes and texts are the same, since clients compare both.
//
// With package wire, InPlace handles ordinary writes and reads of one key, and the services handle the rest.
// Server.admit decides for both which calls are refused.
package api
