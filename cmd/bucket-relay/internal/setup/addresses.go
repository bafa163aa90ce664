package setup

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// MaxSeeds limits the gossip addresses in an invitation. A new member needs only one to be reachable.
const MaxSeeds = 5

// SeedOf returns a member's gossip address. It prefers the advertised name to the current IP address.
func SeedOf(m httpapi.Member) string {
	host, _, hostErr := net.SplitHostPort(m.Raft)
	_, port, portErr := net.SplitHostPort(m.Address)
	if hostErr != nil || portErr != nil {
		return m.Address
	}
	return net.JoinHostPort(host, port)
}

// maxFallbacks limits the IP addresses of a server in an invitation.
const maxFallbacks = 8

// Addresses lists the addresses of a machine. Package httpapi/dial describes the methods.
type Addresses interface {
	Addrs() []netip.Addr
	DefaultAddr() (netip.Addr, error)
}

// LocalFallbacks returns this machine's URLs by IP address, if a server has its host name. Often only
// the machine itself can resolve that name. The address of the default route comes first, as in gossip.
func LocalFallbacks(servers []string, machine Addresses) map[string][]string {
	hostname, _ := os.Hostname() // an empty name matches no server
	addresses := machine.Addrs() // the name may work without them
	if first, err := machine.DefaultAddr(); err == nil {
		addresses = slices.Insert(slices.DeleteFunc(addresses, func(ip netip.Addr) bool { return ip == first }), 0, first)
	}
	fallbacks := map[string][]string{}
	for _, server := range servers {
		host, port, err := net.SplitHostPort(strings.TrimPrefix(server, "https://"))
		if err != nil || host != hostname {
			continue
		}
		var v4, v6 []string // IPv6 addresses are often temporary, so they come last
		for _, ip := range addresses {
			if !ip.IsGlobalUnicast() {
				continue
			}
			if url := "https://" + net.JoinHostPort(ip.String(), port); ip.Is4() {
				v4 = append(v4, url)
			} else {
				v6 = append(v6, url)
			}
		}
		fallbacks[server] = append(v4, v6...)[:min(len(v4)+len(v6), maxFallbacks)]
	}
	return fallbacks
}

// MaxServers is how many servers the example configuration lists. A client needs only one to be
// reachable.
const MaxServers = 3
