package config

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// This file derives the addresses of a member that has a network key and joins another machine.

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
