package settings

import (
	"maps"
	"strings"
	"testing"

	"limpet/test/testbed/golden"
)

// TestOwnerOfEachFlag makes the author of a new flag decide whether it is the cluster's or the node's own.
func TestOwnerOfEachFlag(t *testing.T) {
	var ofCluster, carried, own strings.Builder
	for _, f := range DefaultFlags() {
		switch {
		case f.Is(Ignored) || f.NewerName != "":
		case f.Is(OfCluster):
			ofCluster.WriteString(f.Name + "\n")
		case f.isCarried():
			carried.WriteString(f.Name + "\n")
		default:
			own.WriteString(f.Name + "\n")
		}
		if f.Is(OfCluster) && !f.isCarried() {
			t.Errorf("--%s is the cluster's, but has a trait of a node's own flag", f.Name)
		}
	}
	golden.Cases(t, map[string]string{
		"the cluster's": ofCluster.String(), "carried, but not compared": carried.String(),
		"the node's own": own.String(),
	})
}

// TestComparedSpelling checks the values that members of earlier releases compare with their own.
func TestComparedSpelling(t *testing.T) {
	c := DefaultConfig()
	c.Login.Token = "jwt,priv-key=/key"
	got := c.ComparedValues()
	for flag, want := range map[string]string{
		"quota-backend-bytes": "2147483648", "max-request-bytes": "1572864", "max-txn-ops": "128",
		"auto-compaction-mode": "periodic", "auto-compaction-retention": "0", "auth-token": "jwt",
		"cluster-name": "(none)",
	} {
		if got[flag] != want {
			t.Errorf("--%s: got %q, want %q", flag, got[flag], want)
		}
	}
}

func TestComparedOmitsWhatIsOwnOrPrivate(t *testing.T) {
	a := DefaultConfig()
	a.ListenClientURLs = []string{"https://10.0.0.1:2379"}
	a.ClientTLS.TrustedCA = "/private/ca.crt"
	a.ClientTLS.AllowedCNs = []string{"private1", "private2"}

	b := DefaultConfig()
	b.ListenClientURLs = []string{"https://10.0.0.2:3379", "https://localhost:3379", "unix:///run/socket"}
	b.ClientTLS.TrustedCA = "/other/ca.crt"
	b.ClientTLS.ClientAuth = true
	b.ClientTLS.AllowedCNs = []string{"private2", "private1"}

	if !maps.Equal(a.ComparedValues(), b.ComparedValues()) {
		t.Errorf("got %v and %v, want the same", a.ComparedValues(), b.ComparedValues())
	}
	for flag, value := range a.ComparedValues() {
		if strings.Contains(value, "private") {
			t.Errorf("--%s shows %q", flag, value)
		}
	}

	b.ClientTLS.AllowedCNs = []string{"private1", "stranger"}
	if maps.Equal(a.ComparedValues(), b.ComparedValues()) {
		t.Error("members that accept different names seem to be alike")
	}
}
