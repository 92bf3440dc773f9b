package localnet

import (
	"errors"
	"net"
	"strings"
)

// NoMDNS explains a failure for which NeedsMDNS is true.
const NoMDNS = "limpet cannot resolve .local names by mDNS, even if ping can: " +
	"use the IP address, or a name from DNS or /etc/hosts"

// NeedsMDNS reports whether err is the failed lookup of a name such as board1.local. Other programs resolve it with a
// plugin of the C library, which a static program cannot load. Longer names, as in cluster.local, belong to DNS.
func NeedsMDNS(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	if !ok {
		return false
	}
	_, domain, _ := strings.Cut(strings.TrimSuffix(dns.Name, "."), ".")
	return strings.EqualFold(domain, "local")
}
