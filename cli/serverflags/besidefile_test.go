package serverflags_test

import (
	"fmt"
	"strings"
	"testing"

	"limpet/cli/serverflags"
)

// TestRestrictionBesideFile gives a flag or a variable together with a configuration file. The start and the check
// before a restart must agree.
func TestRestrictionBesideFile(t *testing.T) {
	for _, c := range []struct{ file, given, want string }{
		{"", "--client-cert-auth", `set "client-cert-auth: true" in that file, or remove --client-cert-auth`},
		{"", "ETCD_CLIENT_CERT_AUTH=true", "remove ETCD_CLIENT_CERT_AUTH"},
		{"", "LIMPET_CLIENT_CERT_AUTH=perhaps", `invalid value "perhaps"`},
		{"", "--ca-file=/ca.crt", `set "trusted-ca-file: /ca.crt"`},
		{"", "--peer-cert-allowed-cn=a", "remove --peer-cert-allowed-cn"},
		{"client-cert-allowed-cn: [a, b]", "--client-cert-allowed-cn=a", "remove --client-cert-allowed-cn"},

		{"client-cert-allowed-cn: [a, b]", "--client-cert-allowed-cn=a,b", "<nil>"},
		{"client-transport-security: {client-cert-auth: true}", "--client-cert-auth", "<nil>"},
		{"trusted-ca-file: /ca.crt", "--ca-file=/ca.crt", "<nil>"},
		{"client-cert-auth: true", "ETCD_CLIENT_CERT_AUTH=false", "<nil>"},
		{"", "ETCD_TRUSTED_CA_FILE=", "<nil>"},
		{"", "--listen-client-urls=http://0.0.0.0:2379", "<nil>"},
		{"", "ETCD_HOST_WHITELIST=*", "<nil>"},
		{"", "ETCD_NAME=other", "<nil>"},
	} {
		t.Run(c.given, func(t *testing.T) {
			cleanEnv(t)
			file := writeFile(t, "f", "name: a\n"+c.file+"\n")
			args := []string{"--config-file", file}
			inFile := mustReadServerFlags(t, args...)

			variables := map[string]string{}
			if name, value, _ := strings.Cut(c.given, "="); strings.HasPrefix(name, "--") {
				args = append(args, c.given)
			} else {
				variables[name] = value
			}
			err := serverflags.CheckBesideFile(args, variables, inFile)
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("the check with %q: got %v, want %s", c.file, err, c.want)
			}

			for name, value := range variables {
				t.Setenv(name, value)
			}
			if _, _, err := readServerFlags(t, args...); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("the start with %q: got %v, want %s", c.file, err, c.want)
			}
		})
	}
}

func TestAllRestrictionsBesideFileAreNamed(t *testing.T) {
	cleanEnv(t)
	t.Setenv("ETCD_TRUSTED_CA_FILE", "/ca.crt")
	file := writeFile(t, "f", "name: a\n")

	_, _, err := readServerFlags(t, "--config-file", file, "--client-cert-auth")
	for _, want := range []string{"remove --client-cert-auth", "remove ETCD_TRUSTED_CA_FILE"} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
