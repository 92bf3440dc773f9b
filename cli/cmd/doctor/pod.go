package doctor

import (
	"os"
	"strings"

	"limpet/internal/finding"
)

// adviseForPod points to the recipes of docs/kubernetes.md if doctor runs in a pod of limpet's StatefulSet. The usual
// advice needs a stopped member, and a pod ends with its member.
func adviseForPod(findings finding.List) {
	if !strings.Contains(os.Getenv("LIMPET_INITIAL_ADVERTISE_PEER_URLS"), ".limpet."+os.Getenv("NAMESPACE")+".svc") {
		return
	}

	for i := range findings {
		f := &findings[i]
		fact, _, startedEmpty := strings.Cut(f.Text, " If you expected that data")
		switch {
		case startedEmpty:
			f.Text = fact
			f.Remedy = "A restart ends this warning. If you expected that data, restore it:"
			fallthrough
		case finding.DataOlder.Matches(*f):
			f.Command = "limpet help kubernetes/restore-all-pods"
		case finding.NoLeader.Matches(*f) && f.Command != "":
			f.Command = "limpet help kubernetes/recover-a-lost-quorum"
		case finding.VersionsDiffer.Matches(*f) && !strings.HasSuffix(f.Command, "skip-a-release"):
			f.Remedy = "Wait for the rollout, or finish the upgrade:"
			f.Command = "limpet help kubernetes/upgrade-with-helm"
		}
	}
}
