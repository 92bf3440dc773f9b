// Package k3s finds out whether the k3s on this machine can use limpet with the settings that it has.
//
// Installed reads those settings as k3s does, and Datastore.Problems judges them. The package changes nothing, and
// connects only to endpoints on this machine. It does not see flags and variables in k3s's unit.
package k3s
