package kubeservers

import (
	"bytes"
	"cmp"
	"encoding/json"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"limpet/sqlstore"
)

// node has what this package needs of a Kubernetes Node.
type node struct {
	name      string
	id        sqlstore.ID // of the row that was parsed
	firstSeen time.Time   // by this process

	writesKey     bool     // it is a k3s server, and its API server has a Key while it runs
	addresses     []string // those that its API server may advertise
	skipsElection bool     // it has started with an election turned off, and Kubernetes has not marked it as gone
}

// nodeCache avoids reading the Nodes that have not changed. An idle kubelet writes its Node every five minutes.
type nodeCache struct {
	byKey atomic.Value // a map[string]node, which never changes once it is stored
}

// read returns the Nodes in the order of their names. If one cannot be read, it returns its last known state.
func (c *nodeCache) read(v sqlstore.View, root string) (nodes []node) {
	found, _ := v.Range(root+"minions/", root+"minions0", sqlstore.RangeOptions{KeysOnly: true})
	before, _ := c.byKey.Load().(map[string]node)
	after := make(map[string]node, len(found.Rows))
	for _, meta := range found.Rows {
		n := before[meta.Key]
		if n.id != meta.ID {
			if row, _ := v.Get(meta.Key); row != nil {
				n = parseNode(row, cmp.Or(n.firstSeen, time.Now()))
			}
		}
		after[meta.Key] = n
		nodes = append(nodes, n)
	}
	c.byKey.Store(after)
	return nodes
}

// parseNode reads the annotations that k3s sets at each start. They have its addresses, and its arguments, also those
// from its files (k3s, pkg/agent/run.go and pkg/nodeconfig).
func parseNode(row *sqlstore.Row, firstSeen time.Time) node {
	entry := func(name string) string { // in protobuf, 0x12 and the value follow the name of an annotation or label
		_, rest, _ := bytes.Cut(row.Value, []byte(name+"\x12"))
		value, _ := protowire.ConsumeString(rest)
		return value
	}
	var args []string
	_ = json.Unmarshal([]byte(entry("k3s.io/node-args")), &args) // other distributions have no such annotation
	lists := map[string][]string{}
	for i := 1; i < len(args); i++ {
		flag := strings.Replace(args[i-1], "-manager", "", 1) // two lists have an older name without it
		lists[flag] = append(lists[flag], args[i])
	}
	apiServer := map[string]string{"endpoint-reconciler-type": "lease"}
	for _, arg := range lists["--kube-apiserver-arg"] {
		name, value, _ := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		apiServer[name] = value
	}
	// A server without an API server lacks the label. One that has become an agent keeps it.
	isServer := entry("node-role.kubernetes.io/control-plane") == "true" && slices.Contains(args, "server")
	isGone := bytes.Contains(row.Value, []byte("node.kubernetes.io/unreachable"))
	own := entry("k3s.io/internal-ip") + "," + entry("k3s.io/external-ip") + "," + apiServer["advertise-address"]
	return node{
		name: path.Base(row.Key), id: row.ID, firstSeen: firstSeen,
		writesKey:     isServer && apiServer["endpoint-reconciler-type"] == "lease",
		addresses:     append(strings.Split(own, ","), lists["--advertise-address"]...),
		skipsElection: turnsElectionOff(lists) && !isGone,
	}
}

func turnsElectionOff(lists map[string][]string) bool {
	return slices.ContainsFunc([]string{"controller", "scheduler", "cloud-controller"}, func(name string) bool {
		off, _ := ElectionOff(lists["--kube-"+name+"-arg"])
		return off
	})
}
