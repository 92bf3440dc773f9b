//go:build linux

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

const (
	etcdFinalizer    = "wrangler.cattle.io/managed-etcd-controller"
	nodePasswordFile = "/etc/rancher/node/password"
	// passwordAnnotation has the hash of the node password. k3s keeps it in a Secret, which it deletes with the Node.
	// So the password counts only while both objects exist.
	passwordAnnotation = "stand-in/node-password"
	hiddenValue        = "********"
)

// secretSettings has the settings whose values k3s hides in the annotations of a Node (pkg/nodeconfig).
var secretSettings = strings.Fields(`-t --token --agent-token --datastore-endpoint --vpn-auth --etcd-s3-access-key
	--etcd-s3-secret-key K3S_TOKEN K3S_AGENT_TOKEN K3S_DATASTORE_ENDPOINT K3S_VPN_AUTH K3S_CLUSTER_SECRET`)

func nodeName(s settings) string { return cmp.Or(s.get("node-name"), must(os.Hostname())) }

// ownNode returns the Node of this machine. It creates the node password if that is missing.
func ownNode(s settings) Object {
	if !exists(nodePasswordFile) {
		writeFile(nodePasswordFile, []byte(rand.Text()+"\n"))
	}
	conditions := field(4, field(1, "Ready")+field(2, "True"))
	addresses := field(5, field(1, "InternalIP")+field(2, ownIP()))
	nodeInfo := field(7, field(7, version)) // kubeletVersion
	return Object{
		Name: nodeName(s), UID: rand.Text(), Body: field(3, conditions+addresses+nodeInfo),
		Labels: map[string]string{"kubernetes.io/hostname": nodeName(s), "node.kubernetes.io/instance-type": "k3s"},
		Annotations: map[string]string{
			"k3s.io/node-args": nodeArgs(s.args), "k3s.io/node-env": nodeEnv(),
			"k3s.io/hostname": nodeName(s), "k3s.io/internal-ip": ownIP(),
			passwordAnnotation: fmt.Sprintf("%x", sha256.Sum256([]byte(readText(nodePasswordFile)))),
		},
	}
}

func nodeArgs(args []string) string {
	var words []string
	for _, arg := range args {
		if strings.HasPrefix(arg, "--") {
			words = append(words, strings.SplitN(arg, "=", 2)...)
		} else {
			words = append(words, arg)
		}
	}
	for i := 1; i < len(words); i++ {
		if slices.Contains(secretSettings, words[i-1]) {
			words[i] = hiddenValue
		}
	}
	return string(must(json.Marshal(words)))
}

func nodeEnv() string {
	shown := map[string]string{}
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if slices.Contains(secretSettings, name) {
			shown[name] = hiddenValue
		} else if strings.HasPrefix(name, "K3S_") {
			shown[name] = value
		}
	}
	return string(must(json.Marshal(shown)))
}

// register creates or updates a Node. An update keeps the old labels and finalizers.
func (s *server) register(ctx context.Context, node Object) error {
	key := s.prefix() + "minions/" + node.Name
	value, revision, err := s.store.get(ctx, key)
	if err != nil {
		return err
	}
	secret := Object{Name: node.Name + ".node-password.k3s", Namespace: "kube-system"}
	secretKey := s.prefix() + "secrets/kube-system/" + secret.Name
	_, secretRevision, err := s.store.get(ctx, secretKey)
	if err == nil && secretRevision == 0 {
		err = s.store.put(ctx, secretKey, secret.encode("Secret"))
	}
	if err != nil {
		return err
	}
	if revision > 0 {
		old := decode(value)
		if secretRevision > 0 && old.Annotations[passwordAnnotation] != node.Annotations[passwordAnnotation] {
			return fmt.Errorf("node password rejected: another machine has registered the name %s", node.Name)
		}
		maps.Copy(node.Labels, old.Labels)
		node.UID, node.Finalizers = old.UID, slices.Compact(append(old.Finalizers, node.Finalizers...))
	}
	return s.store.put(ctx, key, node.encode("Node"))
}
