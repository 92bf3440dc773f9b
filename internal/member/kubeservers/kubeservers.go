// Package kubeservers finds out from the keys of Kubernetes how many API servers use the store, and whether
// controllers run without leader election. Two servers would then both schedule pods and run controllers.
//
// It compares only revisions, since the clocks of boards may be wrong.
package kubeservers

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"limpet/sqlstore"
)

const (
	// settledVersion is the version of a Key after a minute. By then, an election has had a winner.
	settledVersion = 7
	// maxServers bounds the keys that are read for each report.
	maxServers = 100
)

// Key is the key masterleases/ADDRESS of one API server. The server creates it when it starts, and renews it every
// 10 s. The key expires after 15 s (Kubernetes, pkg/controlplane/reconcilers/lease.go).
type Key struct {
	Name                 string
	Create, Mod, Version int64
}

// Running returns the addresses of the servers that run at the same time. A server that has restarted with another
// address has two keys for some seconds, but it has not renewed the old one since it created the new one.
func Running(keys []Key) (addresses []string) {
	for _, key := range keys {
		if key.Mod >= youngest(keys).Create {
			addresses = append(addresses, path.Base(key.Name))
		}
	}
	return addresses
}

func youngest(keys []Key) Key {
	return slices.MaxFunc(keys, func(a, b Key) int { return cmp.Compare(a.Create, b.Create) })
}

// Warnings returns a warning if several API servers run and leader elections are off. It returns nothing about keys
// that cannot be read.
func Warnings(v sqlstore.View) []string {
	root, options := rootOf(v), sqlstore.RangeOptions{KeysOnly: true, Limit: maxServers}
	found, _ := v.Range(root+"masterleases/", root+"masterleases0", options)
	var keys []Key
	for _, row := range found.Rows {
		keys = append(keys, Key{row.Key, row.Create, row.ID.Rev(), row.Version})
	}
	running := Running(keys)
	if len(running) < 2 {
		return nil
	}
	where := strings.Join(nodesWithoutElection(v, root), ", ")
	if where == "" && noElectionSince(v, root, youngest(keys)) {
		where = "every server"
	}
	if where == "" {
		return nil
	}
	return []string{fmt.Sprintf("%d API servers use this store (%s), but leader elections are off on %s, so "+
		"controllers may run twice; on those nodes, remove leader-elect=false and restart k3s, or run limpet k3s setup",
		len(running), strings.Join(running, ", "), where)}
}

// rootOf returns the etcd-prefix of the API servers, with a slash at its end. It reads one key of each of the first
// top-level directories, and looks for the namespace kube-system along its path.
func rootOf(v sqlstore.View) string {
	const usual, maxDirectories = "/registry/", 16
	isRoot := func(dir string) bool {
		row, _ := v.Meta(dir + "namespaces/kube-system")
		return row != nil
	}
	for from, n := "/", 0; n < maxDirectories && !isRoot(usual); n++ {
		found, _ := v.Range(from, "0", sqlstore.RangeOptions{KeysOnly: true, Limit: 1, NoCount: true})
		if len(found.Rows) == 0 {
			break
		}
		parts := strings.SplitAfterN(found.Rows[0].Key, "/", maxDirectories)
		for i := 1; i < len(parts); i++ {
			if dir := strings.Join(parts[:i], ""); isRoot(dir) {
				return dir
			}
		}
		from = "/" + strings.TrimSuffix(parts[1], "/") + "0" // "0" follows "/"
	}
	return usual
}

// noElectionSince reports whether a controller manager has run, and neither it nor a scheduler has renewed its Lease
// since the key was created. It cannot notice one server without elections beside another one that has them.
func noElectionSince(v sqlstore.View, root string, key Key) bool {
	writtenAfter := func(name string, rev int64) bool {
		row, _ := v.Meta(root + name)
		return row != nil && row.ID.Rev() > rev
	}
	hasControllers := writtenAfter("serviceaccounts/default/default", 0) // the controller manager creates it
	elects := writtenAfter("leases/kube-system/kube-scheduler", key.Create) ||
		writtenAfter("leases/kube-system/kube-controller-manager", key.Create)
	return key.Version >= settledVersion && hasControllers && !elects
}

// nodesWithoutElection returns the names of the k3s servers that have started with an election turned off. It leaves
// out those that Kubernetes has marked as gone.
func nodesWithoutElection(v sqlstore.View, root string) (names []string) {
	nodes, end := root+"minions/", root+"minions0"
	_, _ = v.Each(nodes, end, sqlstore.RangeOptions{}, func(row *sqlstore.Row) error {
		if turnsElectionOff(row.Value) && !bytes.Contains(row.Value, []byte("node.kubernetes.io/unreachable")) {
			names = append(names, strings.TrimPrefix(row.Key, nodes))
		}
		return nil
	})
	return names
}

// turnsElectionOff reads the annotation of a Node in which k3s lists its arguments at each start, also those from its
// files (k3s, pkg/nodeconfig). In protobuf, the byte 0x12 and the value follow the name of an annotation.
func turnsElectionOff(node []byte) bool {
	_, rest, _ := bytes.Cut(node, []byte("k3s.io/node-args\x12"))
	value, _ := protowire.ConsumeBytes(rest)
	var args []string
	_ = json.Unmarshal(value, &args) // other distributions have no such annotation
	lists := map[string][]string{}
	for i := 1; i < len(args); i++ {
		flag := strings.Replace(args[i-1], "-manager", "", 1) // two lists have an older name without it
		lists[flag] = append(lists[flag], args[i])
	}
	return slices.ContainsFunc([]string{"controller", "scheduler", "cloud-controller"}, func(name string) bool {
		off, _ := ElectionOff(lists["--kube-"+name+"-arg"])
		return off
	})
}

// ElectionOff reports whether a list of k3s, such as kube-scheduler-arg, turns the leader election off, and
// whether it has that flag at all. The last value counts.
func ElectionOff(args []string) (off, isSet bool) {
	for _, arg := range args {
		if name, value, _ := strings.Cut(strings.TrimPrefix(arg, "--"), "="); name == "leader-elect" {
			on, err := strconv.ParseBool(value)
			off, isSet = err == nil && !on, true
		}
	}
	return off, isSet
}
