package connect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"limpet/internal/localnet"
	"limpet/internal/platform"
)

// NotListeningError says that an address refuses connections. It is found before etcd's client is used, which
// would try again until the timeout.
type NotListeningError struct {
	endpoint string
	cause    error
	remedy   string
}

// Error implements error.
func (e *NotListeningError) Error() string {
	return fmt.Sprintf("nothing listens at %s (%v): %s", e.endpoint, e.cause, e.remedy)
}

const (
	// dialTimeout is how long an address may take to refuse a connection. If it takes longer, it may be slow, and
	// the call itself finds out.
	dialTimeout = 500 * time.Millisecond
	// forkTime is how long a shell may take to start the server in a line such as "limpet server & limpet status".
	forkTime     = 300 * time.Millisecond
	dialInterval = 50 * time.Millisecond
	// maxStartTime is how long a new limpet server may need until it listens.
	maxStartTime = time.Minute
)

// CheckListening returns an error if nothing listens at any of the endpoints. While a limpet server of this
// machine is starting, it waits, up to mc.Timeout. Without endpoints, it returns nil.
func (mc *Client) CheckListening(endpoints ...string) error {
	began := time.Now()
	for {
		var errs []error
		for _, ep := range endpoints {
			if mc.listening[ep] {
				return nil
			}
			why := dialError(ep)
			if why == nil {
				if mc.listening != nil {
					mc.listening[ep] = true
				}
				return nil
			}
			errs = append(errs, &NotListeningError{ep, why, mc.Remedy})
		}
		waited := time.Since(began)
		if !slices.ContainsFunc(endpoints, isLocal) || waited > mc.Timeout || waited > forkTime && !serverIsStarting() {
			if len(errs) == 1 {
				return errs[0]
			}
			return errors.Join(errs...)
		}
		time.Sleep(dialInterval)
	}
}

// dialError connects to an endpoint. It returns the reason if the endpoint refuses at once, and nil in all
// other cases.
func dialError(endpoint string) error {
	network, address := dialAddress(endpoint)
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		_ = conn.Close()
		return nil
	}
	switch errno, _ := errors.AsType[syscall.Errno](err); errno {
	case syscall.ECONNREFUSED, syscall.ENOENT, syscall.EACCES, syscall.ENETUNREACH, syscall.EHOSTUNREACH:
		return errno
	}
	if localnet.NeedsMDNS(err) {
		return errors.New(localnet.NoMDNS)
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		return errors.New("no such host")
	}
	return nil
}

// dialAddress returns the network and the address of an endpoint for package net.
func dialAddress(endpoint string) (network, address string) {
	u, err := url.Parse(endpoint)
	switch {
	case err != nil || u.Host == "" && u.Path == "":
		return "tcp", endpoint // host:port
	case strings.HasPrefix(u.Scheme, "unix"):
		return "unix", u.Host + u.Path
	}
	return "tcp", u.Host
}

func isLocal(endpoint string) bool {
	network, address := dialAddress(endpoint)
	host, _, _ := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return network == "unix" || host == "localhost" || ip != nil && ip.IsLoopback()
}

// serverIsStarting reports whether this program was started as a server less than maxStartTime ago.
func serverIsStarting() bool {
	self, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return false
	}
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range processes {
		if exe, err := os.Readlink(p + "/exe"); err != nil || exe != self {
			continue
		}

		line, _ := os.ReadFile(p + "/cmdline") // a process that has ended is no server
		name, args, _ := strings.Cut(string(line), "\x00")
		isServer := strings.HasPrefix(args, "server\x00") || filepath.Base(name) == "etcd"
		if age, ok := platform.ProcessAge(p); isServer && ok && age < maxStartTime {
			return true
		}
	}
	return false
}
