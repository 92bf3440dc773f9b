package history

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/api/keyhistory"
	"limpet/cli/cmd/history/revert"
	"limpet/cli/cmdline"
	"limpet/cli/printer"
	"limpet/internal/lazy"
)

// objectHelp explains KIND/NAME in the help.
const objectHelp = "KIND/NAME names a Kubernetes object, as in kubectl. Without --namespace, a plain key with\n" +
	"that name takes precedence.\n\n"

func namespaceFlag() cli.Flag {
	return &cli.StringFlag{Name: "namespace", Aliases: []string{"n"},
		Usage: "the Kubernetes namespace of KIND/NAME, if it is not default"}
}

var namespaceName = lazy.Regexp(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`)

// checkNamespace returns an error if --namespace has an invalid value.
func checkNamespace(c *cli.Context) error {
	if c.IsSet("namespace") && !namespaceName().MatchString(c.String("namespace")) {
		return cmdline.InvalidValue("namespace", c.String("namespace"), "the name of a namespace, such as default")
	}
	return nil
}

// objectName is an argument that may name an object of Kubernetes, with the value of --namespace. Without a
// namespace, it may also be a plain key, and then that key takes precedence.
type objectName struct{ text, namespace string }

// parseObjectName is for the commands in which --namespace only qualifies KIND/NAME.
func parseObjectName(c *cli.Context, text string) (objectName, error) {
	name := objectName{text, c.String("namespace")}
	if c.IsSet("namespace") && (c.Bool("prefix") || !name.hasForm()) {
		err := errors.New("--namespace needs KIND/NAME, as in deployment/web -n shop, and not a key or a prefix")
		return name, cmdline.NewUsageError(err)
	}
	return name, checkNamespace(c)
}

// hasForm reports whether the text has the form KIND/NAME.
func (n objectName) hasForm() bool {
	kind, name, _ := strings.Cut(n.text, "/")
	return kind != "" && name != "" && !strings.Contains(name, "/")
}

// keyOf returns the key that a name stands for: the plain key if history has it, or else the key of the object. In the
// second case, doubt says why a plain key with that name cannot be ruled out; it is nil if it can.
func (h *historyClient) keyOf(ctx context.Context, name objectName) (key string, doubt, err error) {
	if !h.mayBeObject(ctx, name) {
		return name.text, nil, nil
	}

	if name.namespace == "" {
		isKnown := false
		search := changeSearch{keys: keyRange{key: name.text}, limit: 1, isSilent: true}
		err := search.run(ctx, h, func(*keyhistory.Change) error {
			isKnown = true
			return nil
		})
		if isKnown || err != nil { // the command meets that error again, and reports it
			return name.text, nil, nil
		}
		doubt = search.backupErr
	}

	if key, err = h.findObject(ctx, name); key == "" {
		return name.text, nil, err
	}
	return key, doubt, err
}

// mayBeObject is a quick test. It spares most plain keys the search for a Kubernetes cluster among all keys. Custom
// resources need --namespace unless the member has them below /registry/.
func (h *historyClient) mayBeObject(ctx context.Context, name objectName) bool {
	switch {
	case !name.hasForm():
		return false
	case name.namespace != "", revert.HasBuiltInKind(name.text):
		return true
	case h.acceptsForeign():
		return false
	}
	found, err := h.readRange(ctx, revert.Registry, clientv3.WithPrefix(), clientv3.WithCountOnly())
	return err == nil && found.Count > 0
}

// findObject is objectKey for the newest keys.
func (h *historyClient) findObject(ctx context.Context, name objectName) (string, error) {
	newest, err := h.newestKeys(ctx)
	if err != nil {
		return "", err
	}
	roots, err := h.searchRoots(ctx, newest, historyPoint{})
	if err != nil {
		return "", err
	}
	return objectKey(ctx, newest, roots, name)
}

// objectKey returns the key of an object, which need not exist. A name without a namespace may be a plain key. The
// result for it is "" if the kind is not known, or if the user can see no keys of Kubernetes.
func objectKey(ctx context.Context, newest revert.State, roots revert.Roots, name objectName) (string, error) {
	if name.namespace == "" && len(roots) == 0 {
		registry := prefixRange(revert.Registry)
		if keys, _, err := newest.Keys(ctx, registry.key, registry.end); err != nil || len(keys) == 0 {
			return "", nil
		}
	}

	key, err := revert.ObjectKey(ctx, newest, roots.First(), name.text, name.namespace)
	if key == "" && err == nil && name.namespace != "" {
		return "", fmt.Errorf("the kind of %s is not known; give the object's key, or pick a change from limpet revert",
			printer.Printable(name.text))
	}
	return key, err
}

// searchRoots returns the root of the Kubernetes cluster in the store, now or else at point; none if there is none.
func (h *historyClient) searchRoots(
	ctx context.Context, newest revert.State, point historyPoint,
) (revert.Roots, error) {
	roots, err := revert.SearchRoots(ctx, newest)
	if err == nil && len(roots) == 0 && point != (historyPoint{}) {
		var then *state
		if then, err = h.stateAt(ctx, point, prefixRange("/")); err == nil {
			roots, err = revert.SearchRoots(ctx, earlierKeys{then})
		}
	}
	if len(roots) > 1 {
		return nil, fmt.Errorf("several Kubernetes clusters use this store (%s); give a key or a --prefix",
			printer.Printable(strings.Join(roots, ", ")))
	}
	return roots, err
}
