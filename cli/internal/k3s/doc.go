// Package k3s finds out whether the k3s on this machine can use limpet with the settings that it has.
//
// Installed reads those settings as k3s does, and Datastore.Problems judges them. It connects only to endpoints on
// this machine. Of the flags and variables in k3s's unit, CheckService only notices that they exist.
//
// singleserver.go has the settings for a k3s with one server, and their checks. Only SetLeaseVariables changes a file.
package k3s
