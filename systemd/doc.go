// Package systemd answers: how does a service manager run a member, and learn its state? It uses sd_notify(3),
// and has the files with which systemd, OpenRC and procd run limpet.
//
// The package does not know whether the member makes progress. It asks a function of the member, and notifies the
// watchdog.
package systemd
