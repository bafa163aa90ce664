package config

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// listener is a listen address of the node and its purpose.
type listener struct {
	role string
	host string
	port int
	at   position
}

// String returns host:port.
func (l listener) String() string { return net.JoinHostPort(l.host, strconv.Itoa(l.port)) }

// conflicts reports whether two listeners conflict over a port.
func (l listener) conflicts(m listener) bool {
	if l.port != m.port || l.port == 0 {
		return false
	}
	if isEveryInterface(l.host) || isEveryInterface(m.host) {
		return true
	}
	return strings.EqualFold(l.host, m.host) || IsLoopback(l.host) && IsLoopback(m.host) &&
		(strings.EqualFold(l.host, "localhost") || strings.EqualFold(m.host, "localhost"))
}

// listeners returns the node's listen addresses. It skips invalid addresses, which other checks
// report.
func (c Config) listeners() []listener {
	var ls []listener
	add := func(role, address string) {
		if host, port, err := splitAddress(address); err == nil {
			ls = append(ls, listener{role: role, host: host, port: port, at: c.at(role)})
		}
	}
	add("http", c.HTTP)
	if c.Kind() == KindMember {
		add("raft", c.Raft)
		add("gossip", c.Gossip)
	}
	for i, col := range c.Collectors {
		if isHost(col.Address) && !c.Network.Tunnel {
			path := fmt.Sprintf("collectors[%d]", i)
			ls = append(ls, listener{"the collector", col.Address, col.Port, c.at(path+".address", path+".port", path)})
		}
	}
	return ls
}

// checkListeners reports port conflicts, and unsecured listeners that other machines can reach.
func (c Config) checkListeners(ps *Problems) {
	ls := c.listeners()
	for i, l := range ls {
		if j := slices.IndexFunc(ls[:i], l.conflicts); j >= 0 {
			ps.add(l.at, "give each listener its own port", "port %d is already used by %s%s", l.port, ls[j].role, onLine(ls[j].at))
		}
		if !c.Insecure && !c.isSecured() && !IsLoopback(l.host) {
			ps.add(l.at, c.authRemedy()+"listen on 127.0.0.1, or set insecure: true if only trusted machines can reach the port",
				"%s listens on %s without authentication, and other machines can reach it", l.role, l)
		}
	}
}

// checkReachable rejects a listener on every interface if advertise is not set, because the node
// then has no address to announce. Peers need the addresses of a member's listeners, and uploaders
// need the addresses of collectors.
func (c Config) checkReachable(ps *Problems) {
	if c.Advertise != "" || !c.hasPeers() && c.Kind() != KindClient {
		return
	}
	for _, l := range c.listeners() {
		if isEveryInterface(l.host) && (l.role != "http" || c.hasPeers()) {
			ps.add(l.at, "set advertise to the IP address or DNS name that other nodes use to reach this machine",
				"%s listens on every interface and advertise is not set, so the node has no address to announce", l.role)
		}
	}
}

// loopbackWarnings warns about loopback addresses that would be announced to other machines.
func (c Config) loopbackWarnings(ps *Problems) {
	if IsLoopback(c.Advertise) {
		ps.add(c.at("advertise"), "use the IP address or DNS name that other nodes use to reach this machine",
			"advertise is %s, a loopback address that other machines cannot reach", c.Advertise)
	}
	for _, l := range c.listeners() {
		if IsLoopback(l.host) && (l.role != "http" || c.Kind() == KindMember) {
			ps.add(l.at, "listen on an address other than loopback", "%s listens on %s, which other machines in the network cannot reach", l.role, l)
		}
	}
}

// HiddenListeners warns about listeners that other machines must reach but whose host name resolves
// only to loopback addresses. Debian resolves the machine's own name that way.
func (c Config) HiddenListeners(lookup func(host string) ([]string, error)) (ps Problems) {
	if !c.hasRemotePeers() {
		return nil
	}
	for _, l := range c.listeners() {
		if IsLoopback(l.host) || isEveryInterface(l.host) {
			continue // loopbackWarnings covers loopback, and every interface is reachable
		}
		ips, err := lookup(l.host)
		if err == nil && !slices.ContainsFunc(ips, func(ip string) bool { return !IsLoopback(ip) }) {
			ps.add(l.at, "listen on an IP address, or on every interface",
				"%s listens on %s, which resolves to a loopback address on this machine, so other machines cannot reach it", l.role, l)
		}
	}
	return ps
}

// checkBindable reports the addresses that the node cannot listen on, with the reasons.
func (c Config) checkBindable(ctx context.Context) Problems {
	var ps Problems
	for _, l := range c.listeners() {
		if l.port == 0 {
			continue // any free port will do
		}
		err := l.probe(ctx)
		switch {
		case errors.Is(err, syscall.EADDRINUSE):
			ps.add(l.at, "stop the program that uses it, or choose another port", "%s: port %d is in use", l.role, l.port)
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			ps.add(l.at, "use an address of this machine, or 0.0.0.0 for every interface", "%s: %s is not an address of this machine", l.role, l.host)
		case errors.Is(err, syscall.EACCES):
			ps.add(l.at, "use port 1024 or higher", "%s: this user is not permitted to listen on port %d", l.role, l.port)
		case err != nil:
			ps.add(l.at, "use an address of this machine", "%s: cannot listen on %s: %v", l.role, l, err)
		}
	}
	return ps
}

// probe binds the address briefly. For gossip it tests both TCP and UDP.
func (l listener) probe(ctx context.Context) error {
	var lc net.ListenConfig
	tcp, err := lc.Listen(ctx, "tcp", l.String())
	if err != nil {
		return err
	}
	if err := tcp.Close(); err != nil || l.role != "gossip" {
		return err
	}
	udp, err := lc.ListenPacket(ctx, "udp", l.String())
	if err != nil {
		return err
	}
	return udp.Close()
}
