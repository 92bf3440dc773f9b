package change

import (
	"strings"
	"testing"

	"limpet/test/testbed/servertest"
)

func TestServiceView(t *testing.T) {
	const credentials = "/run/credentials/limpet.service/"
	dir := servertest.Folder(t, servertest.Files{"key": "secret"})
	for _, c := range []struct{ options, path, want string }{
		{"", "/tls/key", "/tls/key"},
		{"BindPaths=/a:/tls", "tls/key", "tls/key"},
		{"BindReadOnlyPaths=/a:/tls", "/tls/key", "/a/key"},
		{"BindReadOnlyPaths=/a:/tls", "/tls2/key", "/tls2/key"},
		{"BindReadOnlyPaths=/tls", "/tls/key", "/tls/key"},
		{"BindPaths=/b:/tls/key /a:/tls/:rbind", "/tls/key", "/b"},
		{"BindPaths=/a:/tls;BindReadOnlyPaths=", "/tls/key", "/tls/key"},
		{"BindPaths=-/missing:/tls", "/tls/key", "/tls/key"},
		{"BindPaths=-" + dir + ":/tls", "/tls/key", dir + "/key"},
		{"BindPaths=%E/a:/tls", "/tls/key", ""},
		{"LoadCredential=key:/missing", credentials + "key", "/missing"},
		{"LoadCredential=tls:" + dir, credentials + "tls_key", dir + "/key"},
		{"LoadCredential=key:/a;LoadCredential=", credentials + "key", ""},
		{"LoadCredential=key", credentials + "key", ""},
		{"LoadCredentialEncrypted=key:/a", credentials + "key", ""},
	} {
		if got := readView("limpet", strings.Split(c.options, ";")).source(c.path); got != c.want {
			t.Errorf("%s with %s: got %q, want %q", c.path, c.options, got, c.want)
		}
	}
}
