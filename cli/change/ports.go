package change

import (
	"io"
	"log/slog"
	"net/url"
	"slices"

	"limpet/cli/k3s"
	"limpet/cli/program"
	"limpet/server/clientport"
	"limpet/server/settings"
)

// PortRefusal returns why the member could not listen after the change, or "" if it could. The member must not run.
// install.sh and the packages ask this before they enable a service.
func (c *Change) PortRefusal() (string, error) {
	hasEmbeddedEtcd := k3s.Installed().Source(k3s.Member{}).Kind == k3s.OwnEtcd
	if hasEmbeddedEtcd && installer("K3S") != "" {
		return "", nil // limpet k3s setup stops that etcd before it starts the member
	}
	start, err := c.nextStart()
	if err != nil {
		return "", err
	}

	err = program.TestPorts(neededPorts(start))
	if err != nil && hasEmbeddedEtcd {
		return err.Error() + ". If that is the embedded etcd of k3s, see limpet help k3s-move", nil
	}
	if err != nil {
		return err.Error(), nil
	}
	if err := program.TestPorts(portsOf("ui-address", []string{start.ConsoleURL()})); err != nil {
		c.warn("the member will run without its console, since %v", err)
	}
	return "", nil
}

// nextStart returns the settings of the member's next start, with the token and the port of a first installation.
func (c *Change) nextStart() (*settings.Start, error) {
	quiet := installation{new(*c)}
	quiet.warnings = io.Discard // the step that writes the settings has the same ones
	quiet.makeToken(Options{DryRun: true})
	if err := quiet.closePort(); err != nil {
		return nil, err
	}
	_, next, err := quiet.Read()
	if err != nil {
		return nil, err
	}

	next.DataDir = quiet.dataDir()
	if quiet.token != "" {
		next.Token, next.TokenFile = quiet.token, ""
	}
	start := settings.Inspect(next)
	_ = start.ReadTokens(slog.New(slog.DiscardHandler)) // checkStart reports a token that is missing
	return start, nil
}

// neededPorts returns the ports without which a member does not start. It does start without those of its console and
// its beacon.
func neededPorts(start *settings.Start) []program.Port {
	peerURLs, _ := start.PeerURLs()
	ports := slices.Concat(
		portsOf("listen-client-urls", start.ListenClientURLs),
		portsOf("listen-client-http-urls", start.ListenClientHTTPURLs),
		portsOf("listen-metrics-urls", start.ListenMetricsURLs),
		portsOf("listen-peer-urls", peerURLs),
	)
	if start.ReusePort {
		ports = nil // the operator means to share them
	}
	if start.UsesGossip() {
		for _, network := range []string{"tcp", "udp"} {
			ports = append(ports, program.Port{Flag: "gossip-address", Network: network, Address: start.GossipBind()})
		}
	}
	return ports
}

// portsOf leaves out socket files, since a test would have to create them.
func portsOf(flag string, urls []string) (ports []program.Port) {
	for _, text := range urls {
		if u, err := url.Parse(text); err == nil && u.Host != "" && !clientport.IsSocket(u) {
			ports = append(ports, program.Port{Flag: flag, Network: "tcp", Address: u.Host})
		}
	}
	return ports
}
