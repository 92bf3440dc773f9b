// limpet is a small, replicated, etcd-compatible key-value store.
package main

import (
	"embed"
	"os"

	"limpet/cli"
	"limpet/cli/manual"
)

// version is set by the linker when make builds the program.
var version string

// pages has the manual for limpet help. It leaves out the reference and the pages for developers.
//
//go:embed docs/ansible.md docs/backup.md docs/failed-node.md docs/clustering.md docs/console.md
//go:embed docs/disk-full.md docs/doctor.md docs/getting-started.md
//go:embed docs/history.md docs/install.md docs/k3s.md docs/kubeadm.md docs/kubernetes.md docs/memory.md
//go:embed docs/operations.md docs/places.md docs/revert.md docs/schema.md docs/security.md
//go:embed docs/slow.md docs/snapshots.md docs/troubleshooting.md docs/upgrade.md docs/wear.md docs/witness.md
//go:embed docs/import.md docs/k3s-move.md docs/many-sites.md docs/patroni.md docs/tried.md docs/tutorial.md
//go:embed docs/split-brain.md docs/three-servers.md docs/monitoring.md docs/restore.md
//go:embed docs/theft.md docs/how-it-works.md docs/one-server.md docs/small-etcd.md docs/etcd-move.md
var pages embed.FS

func main() {
	manual.Files = pages
	os.Exit(cli.Run(os.Args, version))
}
