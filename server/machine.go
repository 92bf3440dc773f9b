package server

import (
	"net"

	"limpet/discovery"
	"limpet/internal/localnet"
	"limpet/server/clientport"
)

// Machine has the sockets of a member instead of the kernel, and decides how long its writes take. A member on a
// Machine has no beacon, and keeps no reserve of disk space.
type Machine interface {
	discovery.Machine
	Listen(network, address string) (net.Listener, error)
	// BeforeWrite is called before each write to the raft log or the database. An error makes that write fail.
	BeforeWrite() error
}

// listenAll opens a listener for each of the URLs of a flag.
func (c *Config) listenAll(flag string, urls []string) ([]*clientport.Listener, error) {
	if c.Machine != nil {
		return clientport.ListenAllWith(flag, urls, c.Machine.Listen)
	}
	return clientport.ListenAll(flag, urls, c.ReusePort)
}

// peerNetwork returns the part of the machine's network that members may use.
func (c *Config) peerNetwork() *localnet.Network {
	limit, _ := localnet.ParseLimit(c.PeerInterfaces) // Validate returns the error
	machine, _ := c.Machine.(localnet.Machine)
	return localnet.New(machine, limit)
}

// beforeWrite returns the hook for writes to the disk; nil if there is none.
func (c *Config) beforeWrite() func() error {
	if c.Machine == nil {
		return nil
	}
	return c.Machine.BeforeWrite
}
