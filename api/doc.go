// Package api answers: how does a member serve etcd's v3 gRPC API?
//
// It checks requests, passes them to raftfsm, watch and lease, fills in response headers, and translates errors
// to those of etcd. Codes and texts are the same, since clients compare both.
//
// Each service is a type, such as kvServer or leaseServer. Server builds the parts that they share, and Register
// gives each service the parts that it uses: member, callers, answerMemory, eventMemory, proposer and reconfig.
//
// With package wire, InPlace handles ordinary writes and reads of one key, and the services handle the rest.
// member.admit decides for both which calls are refused.
package api
