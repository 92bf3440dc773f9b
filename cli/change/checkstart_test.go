package change

import (
	"strings"
	"testing"

	"limpet/server/settings"
	"limpet/test/testbed/certtest"
	"limpet/test/testbed/servertest"
)

func TestCheckSecrets(t *testing.T) {
	ca := certtest.NewCA(t, "ca")
	pair, other := ca.Issue(certtest.Leaf{}), ca.Issue(certtest.Leaf{})
	withToken := servertest.Folder(t, servertest.Files{"token": "0123456789abcdef0123456789abcdef\n"})
	for name, c := range map[string]struct {
		change func(*settings.Config)
		want   string
	}{
		"nothing wrong":   {func(*settings.Config) {}, ""},
		"a typo":          {func(c *settings.Config) { c.ClientTLS.Cert = "/typo" }, "/typo"},
		"another key":     {func(c *settings.Config) { c.ClientTLS.Key = other.KeyFile }, other.KeyFile},
		"a damaged list":  {func(c *settings.Config) { c.ClientTLS.CRL = pair.KeyFile }, "revocation list"},
		"between members": {func(c *settings.Config) { c.TokenFile, c.PeerTLS.Cert = "/token", "/typo" }, "/typo"},
		"a token file":    {func(c *settings.Config) { c.TokenFile = "/typo" }, "/typo"},
		"a damaged token": {func(c *settings.Config) { c.TokenFile = pair.CertFile }, ""},
		"a key for JWTs": {func(c *settings.Config) {
			c.Login.Token = "jwt,sign-method=RS256,pub-key=/typo"
		}, "/typo"},
		"limpet's own": {func(c *settings.Config) {
			c.AutoTLS, c.ClientTLS.Cert, c.ClientTLS.Key = true, "", ""
		}, ""},
		"a stored token": {func(c *settings.Config) { c.DataDir, c.PeerTLS.Cert = withToken, "/typo" }, "/typo"},
		"a file that is not used": {
			func(c *settings.Config) { c.ListenClientURLs, c.ClientTLS.Cert = nil, "/typo" }, "",
		},
	} {
		cfg := settings.DefaultConfig()
		cfg.ListenClientURLs = []string{"https://127.0.0.1:2379"}
		cfg.ClientTLS.Cert, cfg.ClientTLS.Key = pair.CertFile, pair.KeyFile
		c.change(&cfg)

		err := checkSecrets(cfg)
		if (err != nil) != (c.want != "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", name, err, c.want)
		}
	}
}
