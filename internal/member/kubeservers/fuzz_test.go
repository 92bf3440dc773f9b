package kubeservers

import (
	"bytes"
	"os"
	"testing"
	"time"

	"limpet/sqlstore"
)

// FuzzNode checks that any value can be read as a Node, and that only one with the annotation counts.
func FuzzNode(f *testing.F) {
	node, err := os.ReadFile("testdata/node.pb")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(node)
	f.Add([]byte("k3s.io/node-args\x12\xff\xff\xff\xff\x0f["))
	f.Fuzz(func(t *testing.T, value []byte) {
		n := parseNode(&sqlstore.Row{Value: value}, time.Time{})
		isServer := n.skipsElection || n.writesKey
		if isServer && !bytes.Contains(value, []byte("k3s.io/node-args")) {
			t.Errorf("%q counts as a server", value)
		}
	})
}
