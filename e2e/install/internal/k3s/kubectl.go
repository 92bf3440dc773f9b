//go:build linux

package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

var (
	selectorFlag = regexp.MustCompile(`--selector=([^\s=]+)`)
	nodeCommand  = regexp.MustCompile(`^(patch|label|delete) node[/ ](\S+) ?(.*)$`)
)

func runKubectl(args []string) error {
	config := userKubeconfig
	if len(args) > 0 && strings.HasPrefix(args[0], "--kubeconfig=") {
		config, args = strings.TrimPrefix(args[0], "--kubeconfig="), args[1:]
	}
	if exists(apiServerScript) {
		args = append([]string{"kubectl", "--kubeconfig=" + config}, args...)
		return syscall.Exec("/opt/kubernetes/kubectl", args, os.Environ())
	}
	if _, err := os.ReadFile(config); err != nil {
		return err
	}
	var output string
	err := call(localServer, "Kubectl", args, &output)
	fmt.Print(output)
	return err
}

// kubectl has only the commands that limpet and the tests use.
func (s *server) kubectl(ctx context.Context, command string) (string, error) {
	if err := s.store.checkQuorum(ctx); err != nil {
		return "", err
	}
	switch match := nodeCommand.FindStringSubmatch(command); {
	case match != nil:
		return "", s.changeNode(ctx, match[1], match[2], match[3])
	case strings.HasPrefix(command, "get --raw=/readyz"):
		return "ok", nil
	case strings.HasPrefix(command, "get namespace kube-system"):
		value, _, err := s.store.get(ctx, s.prefix()+"namespaces/kube-system")
		return decode(value).UID, err
	case strings.HasPrefix(command, "get nodes"):
		return s.listNames(ctx, "minions/", "node/", command)
	case strings.HasPrefix(command, "get configmaps"):
		return s.listNames(ctx, "configmaps/default/", "configmap/", command)
	case strings.HasPrefix(command, "create configmap "):
		name := strings.Fields(command)[2]
		err := s.store.put(ctx, s.prefix()+"configmaps/default/"+name, Object{Name: name}.encode("ConfigMap"))
		return "configmap/" + name + " created\n", err
	}
	return "", fmt.Errorf("the stand-in has no command kubectl %s", command)
}

func (s *server) listNames(ctx context.Context, directory, kind, command string) (output string, err error) {
	values, err := s.store.list(ctx, s.prefix()+directory)
	selector := selectorFlag.FindStringSubmatch(command)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if object := decode(values[key]); selector == nil || object.Labels[selector[1]] != "" {
			output += kind + object.Name + "\n"
		}
	}
	return output, err
}

func (s *server) changeNode(ctx context.Context, verb, name, args string) error {
	key := s.prefix() + "minions/" + name
	value, revision, err := s.store.get(ctx, key)
	node := decode(value)
	switch {
	case err != nil, revision == 0 && strings.Contains(args, "--ignore-not-found"):
		return err
	case revision == 0:
		return fmt.Errorf("nodes %q not found", name)
	case verb == "delete" && len(node.Finalizers) > 0 && !s.hasEtcd:
		return fmt.Errorf("kubectl would wait for ever: no controller removes %s", etcdFinalizer)
	case verb == "delete":
		return s.store.delete(ctx, key)
	case verb == "label" && strings.HasSuffix(args, "-"):
		delete(node.Labels, strings.TrimSuffix(args, "-"))
	case verb == "patch" && strings.Contains(args, `"$deleteFromPrimitiveList/finalizers":["`+etcdFinalizer):
		node.Finalizers = nil
	default:
		return fmt.Errorf("the stand-in cannot %s a Node with %s", verb, args)
	}
	return s.store.put(ctx, key, node.encode("Node"))
}
