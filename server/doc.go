// Package server answers: how do the parts of a member work together?
//
// Start builds these in their order. Each gets the earlier ones that it needs, and none knows the Server.
//
//   - clientPorts: the ports for clients and for metrics.
//   - peering: gossip, the tokens, and the port for other members.
//   - adminServer: the socket in the data directory.
//   - appliedState and replica: the database, and the raft log that changes it.
//   - services: gRPC, the pages over HTTP, the comparison of the data and the continuousBackup.
//
// The first three answer long before the services exist, and find them in laterParts. Each part tells the
// lifecycle how it is closed; stopStep has the order, and its reasons.
//
// The settings and the tools for a stopped member are aliases here. Their comments show their fields and methods.
package server
