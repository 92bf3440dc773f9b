package report

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"limpet/internal/finding"
	"limpet/internal/member/kubeservers"
)

// MaxK3sServers returns how many k3s servers the cluster can have. With --k3s, each one uses the member on its own
// machine. So removing a member retires its server, even if the Node is still there.
func MaxK3sServers(r *Report) int {
	if slices.ContainsFunc(r.Members, hasK3sFlag) {
		return len(r.boards())
	}
	return math.MaxInt
}

func (r *Report) assessK3s() {
	if r.K3s == nil || slices.ContainsFunc(r.Findings, finding.Rehearsal.Matches) {
		return
	}
	kind, text := finding.K3sServers, fmt.Sprintf("k3s runs on %v.", r.K3s)
	switch {
	case len(r.K3s.Down) > 0:
		kind = finding.K3sServersDown
		text += fmt.Sprintf(" For %.0f minutes or more, it has been down or restarting on %s.",
			kubeservers.RebootTime.Minutes(), strings.Join(r.K3s.Down, ", "))
	case r.K3s.Running < r.K3s.Servers:
		kind = kind.At(finding.Note).Advise("A start or a reboot can take a few minutes.")
	}
	r.add(kind.New(text))
}
