package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/certs/pemfile"
	"limpet/cli/cmdline"
	"limpet/cli/gateway"
	"limpet/cli/logging"
	"limpet/systemd"
)

// Commands of the program etcd that are not the server (etcdmain.Main).
const (
	gatewayName   = "gateway"
	grpcProxyName = "grpc-proxy"
)

// gatewayEndpoint is the member to which a gateway leads by default, as with etcd.
const gatewayEndpoint = "127.0.0.1:2379"

func gatewayCommand() *cli.Command {
	return &cli.Command{
		Name:        gatewayName,
		Usage:       "give clients one local address for all members",
		Subcommands: []*cli.Command{gatewayStartCommand()},
	}
}

func gatewayStartCommand() *cli.Command {
	return cmdline.Declare(cmdline.Harmless, &cli.Command{
		Name:  "start",
		Usage: "forward client connections to reachable members",
		Description: "Use the gateway for clients that accept only one address. It listens on this machine, and\n" +
			"forwards each connection to a reachable member. It decrypts nothing: TLS, certificates and\n" +
			"users work as with a direct connection. So the member's certificate must include the address\n" +
			"that clients use, such as localhost. The flags are the same as for etcd's gateway.\n" +
			"limpet server does not need a gateway.\n\n" +
			"    limpet gateway start --endpoints board1:2379,board2:2379,board3:2379\n" +
			"    limpet etcdctl --endpoints 127.0.0.1:23790 get greeting\n\n" +
			"With --discovery-srv, the DNS records _etcd-client-ssl._tcp.DOMAIN and\n" +
			"_etcd-client._tcp.DOMAIN name the members. The gateway uses their priorities and\n" +
			"weights.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "listen-addr", Usage: "host:port to listen on for clients", Value: "127.0.0.1:23790"},
			&cli.StringSliceFlag{Name: "endpoints", Usage: "client addresses of members, as host:port or URLs; comma-separated (default: " + gatewayEndpoint + ")"},
			&cli.StringFlag{Name: "discovery-srv", Usage: "domain whose DNS records name the members; " +
				"without such records, given --endpoints are used"},
			&cli.StringFlag{Name: "discovery-srv-name", Usage: "suffix of the SRV record names: _etcd-client-ssl-NAME"},
			&cli.BoolFlag{Name: "insecure-discovery",
				Usage: "also use discovered members that have no TLS, or no certificate for the domain"},
			&cli.StringFlag{Name: "trusted-ca-file", Usage: "PEM file with the CA certificates that verify " +
				"discovered members (default: the system's CAs)"},
			&cli.DurationFlag{Name: "retry-delay", Usage: "delay before retrying a failed member", Value: time.Minute},
		},
		Action: startGateway,
	})
}

// grpcProxyCommand refuses etcd's grpc-proxy, and names the alternative.
func grpcProxyCommand() *cli.Command {
	return &cli.Command{
		Name: grpcProxyName, Usage: "not supported: use limpet gateway", Hidden: true, SkipFlagParsing: true,
		Action: func(*cli.Context) error {
			return errors.New("limpet has no grpc-proxy: use limpet gateway start, which gives clients one address for all members")
		},
	}
}

func startGateway(c *cli.Context) error {
	if c.Duration("retry-delay") <= 0 {
		return cmdline.InvalidValue("retry-delay", c.Duration("retry-delay").String(), "a time such as 1m")
	}
	logging.GuardStderr(c.App)
	log, err := logging.Open("info", "json", "stderr")
	if err != nil {
		return err
	}
	defer log.Close()
	ctx, stop := signal.NotifyContext(c.Context, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	endpoints, err := gatewayEndpoints(ctx, c, log)
	if err != nil {
		return err
	}
	at := c.String("listen-addr")
	if err := checkEndpoints(ctx, log.Logger, at, endpoints); err != nil {
		return err
	}
	l, err := net.Listen("tcp", at)
	if err != nil {
		return fmt.Errorf("--listen-addr: %w", err)
	}
	manager := systemd.FromEnvironment(log.Logger)
	manager.Ready()
	log.Info("ready to proxy client requests", "address", l.Addr().String(), "endpoints", endpoints)
	cfg := gateway.Config{Endpoints: endpoints, RetryDelay: c.Duration("retry-delay"), Log: log.Logger}
	err = gateway.Serve(ctx, l, cfg)
	manager.Stopping()
	return err
}

// gatewayEndpoints returns the members that the DNS names if --discovery-srv is set, else those in --endpoints.
// If the DNS names none, --endpoints count, but only if they are set: etcd would use its default endpoint then,
// where there may be no member.
func gatewayEndpoints(ctx context.Context, c *cli.Context, log *logging.Logger) ([]gateway.Endpoint, error) {
	given := cmdline.SplitList(strings.Join(c.StringSlice("endpoints"), ","))
	if c.String("discovery-srv") != "" {
		found, err := discoverEndpoints(ctx, c, log)
		if err == nil {
			return found, nil
		}
		if len(given) == 0 || ctx.Err() != nil {
			return nil, fmt.Errorf("--discovery-srv: %w", err)
		}
		log.Warn("the DNS has no usable members; using --endpoints", "error", err)
	}
	if len(given) == 0 {
		given = []string{gatewayEndpoint}
	}
	var out []gateway.Endpoint
	for _, text := range given {
		e, err := gateway.ParseEndpoint(text)
		if err != nil {
			return nil, fmt.Errorf("--endpoints: %w", err)
		}
		out = append(out, e)
	}
	return out, nil
}

func discoverEndpoints(ctx context.Context, c *cli.Context, log *logging.Logger) ([]gateway.Endpoint, error) {
	cas, err := pemfile.ReadCAs(c.String("trusted-ca-file"), log.Logger)
	if err != nil {
		return nil, fmt.Errorf("--trusted-ca-file: %w", err)
	}

	d := gateway.Discovery{
		Domain:   c.String("discovery-srv"),
		Name:     c.String("discovery-srv-name"),
		Insecure: c.Bool("insecure-discovery"),
	}
	d.Roots = cas.Pool
	found, err := d.Find(ctx, log.Logger)
	if err != nil && !d.Insecure {
		err = fmt.Errorf("%w; with --insecure-discovery, endpoints are not checked", err)
	}
	return found, err
}

// checkEndpoints returns an error if an endpoint is the gateway itself, which would then connect to itself
// without end, or if an endpoint's name has no address. It logs a warning if a member would take clients of
// other machines for local ones.
func checkEndpoints(ctx context.Context, log *slog.Logger, listen string, endpoints []gateway.Endpoint) error {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return fmt.Errorf("--listen-addr is %q, want host:port such as 127.0.0.1:23790", listen)
	}
	own, err := listenAddresses(ctx, host)
	if err != nil {
		return fmt.Errorf("--listen-addr: %w", err)
	}
	open := slices.ContainsFunc(own, func(ip string) bool { return !isLoopbackIP(ip) })
	for _, e := range endpoints {
		ips, err := net.DefaultResolver.LookupHost(ctx, e.Host)
		if err != nil {
			return fmt.Errorf("the endpoint %s has no address: %w", e, err)
		}
		if strconv.Itoa(int(e.Port)) == port && slices.ContainsFunc(ips, func(ip string) bool { return slices.Contains(own, ip) }) {
			return fmt.Errorf("the endpoint %s is the gateway itself, which listens on %s: give the address of a member, or another --listen-addr", e, listen)
		}
		if open && slices.ContainsFunc(ips, isLoopbackIP) {
			log.Warn("remote clients can read this member's /debug/ pages through the gateway, "+
				"since they appear to be local. Let the gateway listen on localhost, or run it on another machine",
				"endpoint", e.String())
		}
	}
	return nil
}

func isLoopbackIP(ip string) bool { return net.ParseIP(ip).IsLoopback() }

// listenAddresses returns the addresses at which a listener on host can be reached.
func listenAddresses(ctx context.Context, host string) ([]string, error) {
	var own []string
	if host != "" {
		ips, err := net.DefaultResolver.LookupHost(ctx, host)
		listensOnAll := slices.ContainsFunc(ips, func(ip string) bool { return net.ParseIP(ip).IsUnspecified() })
		if err != nil || !listensOnAll {
			return ips, err
		}
		own = ips
	}
	all, err := net.InterfaceAddrs()
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok {
			own = append(own, n.IP.String())
		}
	}
	return own, err
}
