package copies

import (
	"testing"

	"limpet/cli/internal/change"
	"limpet/internal/finding"
	"limpet/server"
)

func TestSalvageStartsAMemberThatRequiresCertificates(t *testing.T) {
	var salvaged server.Salvaged
	salvaged.Losses = []string{finding.LoginMayBeLost}

	for _, requiresCertificates := range []bool{false, true} {
		node := &change.Node{Config: server.DefaultConfig()}
		node.Config.ListenClientURLs = []string{"https://0.0.0.0:2379"}
		node.Config.ClientTLS.ClientAuth = requiresCertificates
		if staysStopped := mayBeOpened(node, salvaged); staysStopped == requiresCertificates {
			t.Errorf("with --client-cert-auth=%t, the member stays stopped: %t", requiresCertificates, staysStopped)
		}
	}
}
