package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// isHost reports whether s is an IP address (without brackets) or a DNS name.
func isHost(s string) bool { return fsm.CheckAddress(s) == nil && s[0] != '-' }

// IsLoopback reports whether host is a loopback address or localhost. It does not resolve other
// names, and returns false for them.
func IsLoopback(host string) bool {
	if strings.EqualFold(host, "localhost") {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}

// isEveryInterface reports whether host stands for all addresses of a machine.
func isEveryInterface(host string) bool {
	if host == "" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsUnspecified()
}

// splitAddress splits host:port. The host may be empty, and the port is 0–65535.
func splitAddress(s string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, errors.New("expected host:port")
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("port %s is not a number from 0 to 65535", quote(text))
	}
	if host != "" && !isHost(host) {
		return "", 0, fmt.Errorf("host %s is not an IP address or host name", quote(host))
	}
	return host, int(n), nil
}

// Advertised returns the host that other nodes use to reach a listener at address. That is
// Advertise if it is set, and otherwise the listener's host, or "" for a listener on every
// interface.
func (c Config) Advertised(address string) string {
	if c.Advertise != "" {
		return c.Advertise
	}
	host, _, err := splitAddress(address)
	if err != nil || isEveryInterface(host) {
		return ""
	}
	return host
}

// Reach returns the host that other nodes use to reach a collector: its listen address or, if it
// listens on every interface, Advertise or else 127.0.0.1.
func (c Config) Reach(col Collector) string {
	switch {
	case !isEveryInterface(col.Address):
		return col.Address
	case c.Advertise != "":
		return c.Advertise
	}
	return defaultAddress
}

// Listener is a listen address of the node and its purpose.
type Listener struct {
	Role string
	Host string
	Port int
	At   Position
}

// String returns host:port.
func (l Listener) String() string { return net.JoinHostPort(l.Host, strconv.Itoa(l.Port)) }

// conflicts reports whether two listeners conflict over a port.
func (l Listener) conflicts(m Listener) bool {
	if l.Port != m.Port || l.Port == 0 {
		return false
	}
	if isEveryInterface(l.Host) || isEveryInterface(m.Host) {
		return true
	}
	return strings.EqualFold(l.Host, m.Host) || matchesAsLocalhost(l.Host, m.Host)
}

// matchesAsLocalhost reports whether both hosts are loopback and one is localhost, which matches any loopback address.
func matchesAsLocalhost(a, b string) bool {
	hasLocalhost := strings.EqualFold(a, "localhost") || strings.EqualFold(b, "localhost")
	return hasLocalhost && IsLoopback(a) && IsLoopback(b)
}

// Listeners returns the node's listen addresses. It skips invalid addresses, which other checks
// report.
func (c Config) Listeners() []Listener {
	var ls []Listener
	add := func(role, address string) {
		if host, port, err := splitAddress(address); err == nil {
			ls = append(ls, Listener{Role: role, Host: host, Port: port, At: c.At(role)})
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
			at := c.At(path+".address", path+".port", path)
			ls = append(ls, Listener{Role: "the inbox", Host: col.Address, Port: col.Port, At: at})
		}
	}
	return ls
}

// checkListeners reports port conflicts, and unsecured listeners that other machines can reach.
func (c Config) checkListeners(ps *Problems) {
	ls := c.Listeners()
	for i, l := range ls {
		if j := slices.IndexFunc(ls[:i], l.conflicts); j >= 0 {
			ps.add(l.At, "give each listener its own port", "port %d is already used by %s%s", l.Port, ls[j].Role, onLine(ls[j].At))
		}
		if !c.Insecure && !c.isSecured() && !IsLoopback(l.Host) {
			ps.add(l.At, c.authRemedy()+"listen on 127.0.0.1, or set insecure: true if only trusted machines can reach the port",
				"%s listens on %s without authentication, and other machines can reach it", l.Role, l)
		}
	}
}

// checkReachable rejects a listener on every interface if advertise is not set, because the node
// then has no address to announce. Peers need the addresses of a member's listeners, and uploaders
// need the addresses of collectors.
func (c Config) checkReachable(ps *Problems) {
	if c.Advertise != "" {
		return
	}
	if !c.hasPeers() && c.Kind() != KindClient {
		return
	}
	for _, l := range c.Listeners() {
		if isEveryInterface(l.Host) && (l.Role != "http" || c.hasPeers()) {
			ps.add(l.At, "set advertise to the IP address or DNS name that other nodes use to reach this machine",
				"%s listens on every interface and advertise is not set, so the node has no address to announce", l.Role)
		}
	}
}

// loopbackWarnings warns about loopback addresses that would be announced to other machines.
func (c Config) loopbackWarnings(ps *Problems) {
	if IsLoopback(c.Advertise) {
		ps.add(c.At("advertise"), "use the IP address or DNS name that other nodes use to reach this machine",
			"advertise is %s, a loopback address that other machines cannot reach", c.Advertise)
	}
	for _, l := range c.Listeners() {
		if IsLoopback(l.Host) && (l.Role != "http" || c.Kind() == KindMember) {
			ps.add(l.At, "listen on an address other than loopback", "%s listens on %s, which other machines in the network cannot reach", l.Role, l)
		}
	}
}

// HiddenListeners warns about listeners that other machines must reach but whose host name resolves
// only to loopback addresses. Debian resolves the machine's own name that way.
func (c Config) HiddenListeners(lookup func(host string) ([]string, error)) (ps Problems) {
	if !c.hasRemotePeers() {
		return nil
	}
	for _, l := range c.Listeners() {
		if IsLoopback(l.Host) || isEveryInterface(l.Host) {
			continue // loopbackWarnings covers loopback, and every interface is reachable
		}
		ips, err := lookup(l.Host)
		if err == nil && !slices.ContainsFunc(ips, func(ip string) bool { return !IsLoopback(ip) }) {
			ps.add(l.At, "listen on an IP address, or on every interface",
				"%s listens on %s, which resolves to a loopback address on this machine, so other machines cannot reach it", l.Role, l)
		}
	}
	return ps
}

// The functions below derive the addresses of a member that has a network key and joins another machine.

// derived holds the defaults that a reload keeps, so that a change in DNS does not move a running node's addresses.
type derived struct {
	advertise    string // empty unless it was derived
	inboxAddress string // for a collector without an address
}

// seed is an entry of network.join.
type seed struct {
	dial.Location
	host string
	port int
}

// completeJoin adds the default gossip port to each join address that has no port.
func (c *Config) completeJoin() {
	for i, address := range c.Network.Join {
		host := address
		if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
			host = host[1 : len(host)-1]
		}
		if isHost(host) {
			c.Network.Join[i] = withHost(DefaultGossip, host)
		}
	}
}

// deriveAddresses replaces the loopback defaults if the node has to work with other machines. It never changes a
// given setting. running comes from the configuration that is being reloaded, and is otherwise zero.
func (c *Config) deriveAddresses(machine *dial.Machine, running derived) {
	c.source.derived.inboxAddress = cmp.Or(running.inboxAddress, defaultAddress)
	if !c.mayDerive() {
		return
	}
	seeds := c.locateSeeds(machine)
	if !slices.ContainsFunc(seeds, c.isOnOtherMachine) {
		return
	}
	host := c.givenInterface()
	for name, address := range map[string]*string{"http": &c.HTTP, "raft": &c.Raft, "gossip": &c.Gossip} {
		if !c.source.positions.given(name) {
			*address = withHost(*address, host)
		}
	}
	c.source.derived.inboxAddress = cmp.Or(running.inboxAddress, host, "0.0.0.0")
	if c.Advertise == "" {
		c.Advertise = cmp.Or(running.advertise, host, c.ownSeed(seeds), sourceAddress(machine.Stack(), seeds))
		c.source.derived.advertise = c.Advertise
	}
}

// DerivedAdvertise returns the host that a member with a network key and these flags advertises on this machine. It
// returns "" if the flags do not determine one. It ignores invalid flags, which [Load] reports.
func DerivedAdvertise(flags Overrides) string {
	noEnv := func(string) string { return "" }
	c := defaultConfig(noEnv)
	c.source.positions = newReader("").positions
	c.Security.Keys = new(keyring.Ring)
	_ = c.override(noEnv, flags)
	c.completeJoin()
	c.deriveAddresses(nil, derived{})
	return c.Advertised(c.Raft)
}

// mayDerive reports whether the node is a closed member whose settings leave its addresses open. With insecure, a
// network key protects nothing. A node whose raft and gossip are fully configured may keep its other ports on
// loopback on purpose.
func (c Config) mayDerive() bool {
	isClosed := c.Security.Keys != nil && !c.Insecure
	if c.Kind() != KindMember || !isClosed {
		return false
	}
	chosen := append(c.givenHosts("raft", "gossip"), c.Advertise)
	if slices.ContainsFunc(slices.Concat(chosen, c.seedHosts()), IsLoopback) { // the network is on one machine
		return false
	}
	lacksListener := !c.source.positions.given("raft") || !c.source.positions.given("gossip")
	lacksAdvertise := c.Advertise == "" && slices.ContainsFunc(c.givenHosts("http", "raft", "gossip"), isEveryInterface)
	return lacksListener || lacksAdvertise
}

// givenHosts returns the hosts of the listeners with the given roles, except for the listeners that have their default.
func (c Config) givenHosts(roles ...string) (hosts []string) {
	for _, l := range c.Listeners() {
		if slices.Contains(roles, l.Role) && c.source.positions.given(l.Role) {
			hosts = append(hosts, l.Host)
		}
	}
	return hosts
}

// givenInterface returns the host of a listener that is limited to one external interface, or "". The other listeners
// must use that interface too, because peers know a member by one host.
func (c Config) givenInterface() string {
	for _, host := range slices.Backward(c.givenHosts("http", "raft", "gossip")) {
		if !isEveryInterface(host) && !IsLoopback(host) {
			return host
		}
	}
	return ""
}

// locateSeeds resolves the valid join addresses concurrently, so an unresponsive name server costs only one timeout.
func (c Config) locateSeeds(machine *dial.Machine) (seeds []seed) {
	for _, address := range c.Network.Join {
		host, port, err := splitAddress(address)
		if err == nil && !isEveryInterface(host) && !IsLoopback(host) {
			seeds = append(seeds, seed{host: host, port: port})
		}
	}
	var wg sync.WaitGroup
	for i := range seeds {
		wg.Go(func() { seeds[i].Location = machine.Locate(context.Background(), seeds[i].host) })
	}
	wg.Wait()
	return seeds
}

// isOnOtherMachine also accepts an unknown name, because DNS may list a host or container only once it runs.
func (c Config) isOnOtherMachine(s seed) bool {
	return !c.isSelf(s.host, s.port) && (len(s.Foreign) > 0 || s.IsUnknown())
}

// ownSeed returns the host by which network.join lists this node, or "". The other nodes have the same list, so they
// reach the node by that host even if it resolves to loopback here, as Debian's own host name does.
func (c Config) ownSeed(seeds []seed) string {
	_, ownPort, _ := splitAddress(c.Gossip) // checkNode reports an error
	for _, s := range seeds {
		if s.port == ownPort && !c.isOnOtherMachine(s) {
			return s.host
		}
	}
	return ""
}

// sourceAddress returns the address from which the machine reaches a seed, or else the address of its default route.
// It returns "" if the machine has no network, and checkReachable then asks for advertise.
func sourceAddress(stack dial.Stack, seeds []seed) string {
	for _, s := range seeds {
		for _, ip := range s.Foreign {
			if source, err := stack.SourceAddr(netip.AddrPortFrom(ip, uint16(s.port))); err == nil && source.IsGlobalUnicast() {
				return source.String()
			}
		}
	}
	if source, err := stack.DefaultAddr(); err == nil {
		return source.String()
	}
	return ""
}

// withHost replaces the host of a default address.
func withHost(address, host string) string {
	_, port, _ := splitAddress(address) // the defaults are valid
	return net.JoinHostPort(host, strconv.Itoa(port))
}
