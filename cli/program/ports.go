package program

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
)

// Port is an address on which a service would listen.
type Port struct {
	Flag    string // the setting that chooses it
	Network string // tcp or udp
	Address string // host:port
}

// TestPorts opens and closes each port, and returns an error that names all those that are in use. Other failures count
// only if the service is to start now: by the next boot, the machine may have other addresses.
func TestPorts(ports []Port) error {
	var taken []string
	for _, p := range ports {
		name := fmt.Sprintf("%s (--%s)", p.Address, p.Flag)
		err := p.test()
		if errors.Is(err, syscall.EADDRINUSE) {
			taken = append(taken, name)
		} else if err != nil && os.Getenv("INSTALL_LIMPET_SKIP_START") != "true" {
			return fmt.Errorf("this machine cannot listen on %s: %w", name, err)
		}
	}

	if len(taken) == 0 {
		return nil
	}
	return fmt.Errorf("another program listens on %s", strings.Join(slices.Compact(taken), ", "))
}

func (p Port) test() (err error) {
	address := p.Address
	if port, isLocal := strings.CutPrefix(address, "localhost:"); isLocal { // the machine may lack /etc/hosts
		address = "127.0.0.1:" + port
	}

	var socket io.Closer
	if p.Network == "udp" {
		socket, err = net.ListenPacket(p.Network, address)
	} else {
		socket, err = net.Listen(p.Network, address)
	}
	if err != nil {
		return err
	}
	return socket.Close()
}
