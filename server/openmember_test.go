package server

import (
	"slices"
	"strings"
	"testing"

	"limpet/internal/finding"
)

func TestEncryptionIsNotAccessControl(t *testing.T) {
	for name, c := range map[string]struct {
		url              string
		certAuth, isOpen bool
	}{
		"loopback":     {url: "http://127.0.0.1"},
		"plain":        {url: "http://0.0.0.0", isOpen: true},
		"encrypted":    {url: "https://0.0.0.0", isOpen: true},
		"certificates": {url: "https://0.0.0.0", certAuth: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				cfg := newConfig(t)
				url := strings.Replace(freeURL(t), "http://127.0.0.1", c.url, 1)
				cfg.ListenClientURLs = append(cfg.ListenClientURLs, url)
				cfg.AutoTLS = strings.HasPrefix(url, "https")
				cfg.ClientTLS.ClientAuth = c.certAuth

				got := start(t, cfg).local.Report(t.Context()).Findings
				got = slices.DeleteFunc(got, func(f finding.Finding) bool { return f.Topic != finding.Security })
				switch {
				case !c.isOpen && len(got) == 0:
				case !c.isOpen, len(got) != 1, !finding.MemberOpen.Matches(got[0]), got[0].Level != finding.Note:
					t.Errorf("got %+v, want one note only if the member is open", got)
				case !strings.Contains(got[0].Text, url), !strings.Contains(got[0].Command, "--client-cert-auth"):
					t.Errorf("got %+v, want %s and a command that closes it", got[0], url)
				}
			})
		})
	}
}
