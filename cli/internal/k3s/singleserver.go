package k3s

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"limpet/internal/member/kubeservers"
	"limpet/safefile"
)

// electionLists are the keys of k3s's configuration that have the flags of components with a leader election.
var electionLists = []string{"kube-controller-manager-arg", "kube-scheduler-arg", "kube-cloud-controller-manager-arg"}

// olderElectionLists are other names that k3s accepts for two of these lists.
var olderElectionLists = []string{"kube-controller-arg", "kube-cloud-controller-arg"}

// leaseVariables slow down the Lease k3s, which cannot be turned off. k3s reads them in package leader of
// rancher/wrangler, where the defaults are 45s, 30s and 2s. k3s does not start unless each is well above the next.
// After a restart, it gets its own Lease back at once.
const leaseVariables = `# From limpet k3s-config --single-server. Without that flag, it removes these four lines.
CATTLE_ELECTION_LEASE_DURATION=5m
CATTLE_ELECTION_RENEW_DEADLINE=4m
CATTLE_ELECTION_RETRY_PERIOD=30s
`

// SingleServerYAML returns the lines that turn the elections off. With the plus, k3s appends to the earlier values.
func SingleServerYAML() (text string) {
	for _, list := range electionLists {
		text += list + "+: [leader-elect=false]\n"
	}
	return text
}

// CheckSingleServer returns an error if several API servers use the store. It returns a warning if that is not known,
// or if the only one may be on another machine.
func (d Datastore) CheckSingleServer(ctx context.Context) (warnings []string, err error) {
	running, err := d.apiServers(ctx)
	switch {
	case err != nil:
		return []string{"could not check that only one API server uses the store: " + rpctypes.ErrorDesc(err)}, nil
	case len(running) > 1:
		return nil, fmt.Errorf("%d API servers use the store (%s), and they need leader elections; leave out "+
			"--single-server, or stop all but one and wait 15 s", len(running), strings.Join(running, ", "))
	case len(running) == 1 && !(endpoint{&url.URL{Host: net.JoinHostPort(running[0], "1")}}).isLocal():
		return []string{"an API server with the address " + running[0] + " uses the store; " +
			"use --single-server only if these settings are for that server"}, nil
	}
	return nil, nil
}

// apiServers connects as k3s does, and returns the addresses of the API servers that run.
func (d Datastore) apiServers(ctx context.Context) ([]string, error) {
	request := &pb.RangeRequest{Key: []byte(kubeservers.Prefix), RangeEnd: []byte(kubeservers.PrefixEnd)}
	found, err := d.read(ctx, request)
	var keys []kubeservers.Key
	for _, kv := range found {
		keys = append(keys, kubeservers.Key{Name: string(kv.Key), Create: kv.CreateRevision, Mod: kv.ModRevision})
	}
	return kubeservers.Running(keys), err
}

// hasOneServer reports whether k3s is known to have only one server. A server that is off still has its Node.
func (d Datastore) hasOneServer(ctx context.Context) bool {
	if running, err := d.apiServers(ctx); err != nil || len(running) != 1 {
		return false
	}
	request := &pb.RangeRequest{Key: []byte("/registry/minions/"), RangeEnd: []byte("/registry/minions0")}
	nodes, err := d.read(ctx, request)
	servers := slices.DeleteFunc(nodes, func(node *mvccpb.KeyValue) bool {
		return !strings.Contains(string(node.Value), "node-role.kubernetes.io/control-plane")
	})
	return err == nil && len(servers) < 2
}

// ElectionWarnings returns the lists that other files keep from being as wanted.
func (d Datastore) ElectionWarnings(wantOff bool) (warnings []string) {
	for _, list := range slices.Concat(electionLists, olderElectionLists) {
		switch e := d.elections[list]; {
		case wantOff && !e.off && slices.Contains(electionLists, list):
			warnings = append(warnings, fmt.Sprintf("an election stays on, since %s is read later and sets %s; "+
				"there, write %[2]s+ as the key, and leave out leader-elect", e.file, list))
		case !wantOff && e.off:
			warnings = append(warnings, fmt.Sprintf("an election stays off, since %s has leader-elect=false in %s; "+
				"remove that before you add a second server", e.file, list))
		}
	}
	return warnings
}

// SingleServer reports whether the file with the endpoint turns elections off.
func (d Datastore) SingleServer() bool {
	return d.elections[electionLists[0]] == election{file: d.file, off: true}
}

// LeaseAdvice tells how to do by hand what SetLeaseVariables does.
func LeaseAdvice(add bool) []string {
	if !add {
		return nil
	}
	_, lines, _ := strings.Cut(leaseVariables, "\n")
	variables := strings.Join(strings.Fields(lines), " ")
	return []string{"k3s still renews one Lease every 2 s, unless its environment has " + variables}
}

// SetLeaseVariables adds leaseVariables to the environment of k3s's service, or removes them. It does not use the
// file k3s.service.env, which k3s's installer overwrites. If the user has set or changed one of the variables, it
// changes none, since the result could keep k3s from starting.
func SetLeaseVariables(add bool) (warnings []string, err error) {
	root, isUsual := strings.CutSuffix(configFile(), defaultConfigFile)
	if !isUsual {
		return LeaseAdvice(add), nil
	}
	file, block := root+"/etc/default/k3s", leaseVariables
	if _, err := os.Stat(root + "/sbin/openrc-run"); err == nil { // as k3s's installer decides
		file, block = root+"/etc/conf.d/k3s", strings.ReplaceAll(block, "\nCATTLE", "\nexport CATTLE")
	}
	old, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	own := regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(block), "\n", `[ \t]*(\r?\n|$)`))
	text := own.ReplaceAllString(string(old), "")
	if other := fileWithLeaseVariables(root, file, text); other != "" {
		warnings = []string{other + " has settings of your own for CATTLE_ELECTION_; they were left as they are. " +
			"With several servers, a long lease delays the takeover by another one"}
	} else if add && text != "" {
		text = strings.TrimSuffix(text, "\n") + "\n" + block
	} else if add {
		text = block
	}
	if text == string(old) {
		return warnings, nil
	}
	return warnings, replaceKeepingMode(file, text)
}

// fileWithLeaseVariables returns the first file of k3s's environment that sets such a variable, or "". text stands
// for the content of file.
func fileWithLeaseVariables(root, file, text string) string {
	variable := regexp.MustCompile(`(?m)^[^#\n]*CATTLE_ELECTION_`)
	if variable.MatchString(text) {
		return file
	}
	for _, name := range []string{"sysconfig/k3s", "systemd/system/k3s.service.env", "rancher/k3s/k3s.env"} {
		if data, _ := os.ReadFile(root + "/etc/" + name); variable.Match(data) { // each is optional
			return root + "/etc/" + name
		}
	}
	return ""
}

func replaceKeepingMode(file, text string) error {
	if target, err := filepath.EvalSymlinks(file); err == nil {
		file = target
	}
	mode := os.FileMode(0o644)
	if info, err := os.Stat(file); err == nil {
		mode = info.Mode().Perm()
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return safefile.WriteFor(file, []byte(text), mode, nil)
}
