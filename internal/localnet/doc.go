// Package localnet answers: which addresses does this machine have, and which of them may members use?
//
// An address of containers belongs to a bridge or an overlay that Docker, k3s or a similar program has made. It is the
// last choice: a bridge often has the same address on every machine, and an overlay may depend on k3s, which depends
// on limpet.
package localnet
