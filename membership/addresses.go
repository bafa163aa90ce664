package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// lookupTimeout limits each DNS lookup.
const lookupTimeout = 3 * time.Second

// advertise returns the IP address to advertise in gossip, or "" for the listen address. A
// name that does not resolve yet must not prevent startup, so advertise then returns another address and an
// error that the caller can log as a warning. For a name that resolves to a loopback address, see
// externalAddress.
func advertise(ctx context.Context, t transport, name string, seeds, peers []string) (ip string, problem error) {
	if name == "" {
		return t.routedAddress(ctx, slices.Concat(seeds, peers)), nil
	}
	ips, err := lookupDialable(ctx, t, name)
	if err != nil {
		return t.routedAddress(ctx, slices.Concat(seeds, peers)), err
	}
	if _, err := netip.ParseAddr(name); err == nil {
		return ips[0].String(), nil
	}
	return t.externalAddress(ctx, name, ips, seeds, peers)
}

func lookupDialable(ctx context.Context, t transport, name string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := t.lookup(ctx, name)
	if err != nil {
		return nil, err
	}
	ips = slices.DeleteFunc(ips, func(ip netip.Addr) bool { return !dialable(ip) })
	if len(ips) == 0 {
		return nil, fmt.Errorf("%w: %s resolves only to unspecified or multicast addresses", ErrAdvertise, name)
	}
	return ips, nil
}

// routedAddress returns a specific listen address, or the source address of the route to the first of the hosts
// that is on another machine, or the address of the default route. The hosts come first because members often
// share a private network beside their default routes.
func (s *sockets) routedAddress(ctx context.Context, hosts []string) string {
	if !s.listenAddr.Addr().IsUnspecified() {
		return s.listenAddr.Addr().String()
	}
	others, _ := resolveSeeds(ctx, s, "", hosts) // failed lookups are retried when joining
	for _, other := range others {
		ip, err := s.stack.SourceAddr(other)
		if err == nil && dialable(ip) && !ip.IsLoopback() && !other.Addr().IsLoopback() {
			return ip.String()
		}
	}
	if ip, err := s.stack.DefaultAddr(); err == nil {
		return ip.String()
	}
	return ""
}

// externalAddress chooses the address to advertise for a name that may resolve to loopback. Debian
// maps the host name to 127.0.1.1 in /etc/hosts, which would make other machines dial themselves.
//
// In order of preference, it returns another address of the name, or the result of routedAddress. It keeps loopback
// only if this node listens on loopback, all other seeds are on loopback, or there is no network.
// If the name was not used, the error explains why. It is only a warning unless the address is
// empty.
func (s *sockets) externalAddress(ctx context.Context, name string, ips []netip.Addr, seeds, peers []string) (string, error) {
	if !ips[0].IsLoopback() || s.listenAddr.Addr().IsLoopback() {
		return ips[0].String(), nil
	}
	if i := slices.IndexFunc(ips, func(ip netip.Addr) bool { return !ip.IsLoopback() }); i >= 0 {
		return ips[i].String(), nil
	}
	others, _ := resolveSeeds(ctx, s, "", seeds) // failed lookups are retried when joining
	hasRemote := slices.ContainsFunc(others, func(a netip.AddrPort) bool { return !a.Addr().IsLoopback() })
	if len(others) > 0 && !hasRemote {
		return ips[0].String(), nil
	}
	problem := fmt.Errorf("%s resolves to the loopback address %s on this machine, which other hosts cannot reach", name, ips[0])
	if ip := s.routedAddress(ctx, slices.Concat(seeds, peers)); ip != "" {
		return ip, problem
	}
	if len(seeds) == 0 {
		return ips[0].String(), nil // the machine has no network and no seeds
	}
	return "", fmt.Errorf("%w, and the machine has no other address; set advertise to the IP address at which other nodes reach this node", problem)
}

// resolveSeeds returns the addresses of all seeds, together with any lookup errors. It omits the
// transport's own addresses and self, which is this node's advertised host:port. Lookups run
// concurrently, so an unresponsive name server costs only one timeout.
func resolveSeeds(ctx context.Context, t transport, self string, seeds []string) ([]netip.AddrPort, error) {
	found := make([][]netip.AddrPort, len(seeds))
	errs := make([]error, len(seeds))
	var wg sync.WaitGroup
	for i, seed := range seeds {
		wg.Go(func() { found[i], errs[i] = resolveSeed(ctx, t, seed) })
	}
	wg.Wait()
	others := slices.DeleteFunc(slices.Concat(found...), func(at netip.AddrPort) bool { return at.String() == self || t.isOwn(at) })
	return others, errors.Join(errs...)
}

func resolveSeed(ctx context.Context, t transport, seed string) ([]netip.AddrPort, error) {
	host, port, err := splitPort(seed, DefaultPort)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := t.lookup(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", seed, err)
	}
	var out []netip.AddrPort
	for _, ip := range ips {
		out = append(out, netip.AddrPortFrom(ip, uint16(port)))
	}
	return out, nil
}

// lookup returns the addresses of an IP address or a name, IPv4 first.
func lookup(ctx context.Context, stack Stack, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	found, err := stack.Lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("lookup %s: no addresses", host)
	}
	ips := make([]netip.Addr, len(found))
	for i, one := range found {
		ip, _ := netip.AddrFromSlice(one.IP)
		ips[i] = ip.Unmap()
	}
	slices.SortStableFunc(ips, func(a, b netip.Addr) int { return a.BitLen() - b.BitLen() })
	return ips, nil
}

// dialable reports whether ip identifies a single host.
func dialable(ip netip.Addr) bool { return ip.IsValid() && !ip.IsUnspecified() && !ip.IsMulticast() }

// splitPort splits host:port. If s has no port, it uses the given default. A negative default makes
// the port mandatory.
func splitPort(s string, port int) (host string, n int, err error) {
	host, text, err := net.SplitHostPort(s)
	if err == nil {
		value, err := strconv.ParseUint(text, 10, 16)
		if err != nil {
			return "", 0, fmt.Errorf("%q: port %q is not a number from 0 to 65535", s, text)
		}
		return host, int(value), nil
	}
	if port < 0 || s == "" {
		return "", 0, fmt.Errorf("%q is not host:port", s)
	}
	if _, err := netip.ParseAddr(s); err != nil && strings.Contains(s, ":") {
		return "", 0, fmt.Errorf("%q is neither host:port nor host", s)
	}
	return s, port, nil
}

// followName replaces an advertised address that is out of date, as after a start during which DNS still had
// the node's old address. Only joinLoop calls it.
func (p *Pool) followName() {
	addr, found := p.correctedAddress()
	if !found {
		return
	}
	attrs := []slog.Attr{
		slog.String("advertise", p.config.Advertise), slog.String("previous", p.Addr()), slog.String("address", addr.String()),
	}
	if err := p.restartAt(addr); err != nil {
		if p.loops.Err() == nil && p.failedAddress != addr {
			p.failedAddress = addr
			p.log.add(slog.LevelWarn, "cannot advertise the new address in gossip; will retry", append(attrs, slog.Any("err", err))...)
		}
		return
	}
	p.log.add(slog.LevelInfo, "the advertised name has a new address; rejoining", attrs...)
	p.rejoin()
}

// correctedAddress returns this machine's address if the advertised name now resolves to it, instead of to an
// address elsewhere. It never returns another machine's address, where this node's replacement may run.
func (p *Pool) correctedAddress() (_ netip.AddrPort, found bool) {
	_, err := netip.ParseAddr(p.config.Advertise)
	if isName := err != nil && p.config.Advertise != ""; !isName || p.config.NextIncarnation == nil {
		return netip.AddrPort{}, false
	}
	current, err := netip.ParseAddrPort(p.Addr())
	if err != nil || p.transport.isOwn(current) {
		return netip.AddrPort{}, false
	}
	ctx, cancel := context.WithTimeout(p.loops, lookupTimeout)
	defer cancel()
	ips, err := p.transport.lookup(ctx, p.config.Advertise)
	if err != nil || slices.Contains(ips, current.Addr()) { // the second is normal behind NAT
		return netip.AddrPort{}, false
	}
	for _, ip := range ips {
		if addr := netip.AddrPortFrom(ip, current.Port()); !ip.IsLoopback() && p.transport.isOwn(addr) {
			return addr, true
		}
	}
	return netip.AddrPort{}, false
}

// restartAt replaces memberlist with an instance that advertises addr. That needs a new incarnation, because
// other nodes take one gossip name at two addresses for a copied data directory.
func (p *Pool) restartAt(addr netip.AddrPort) error {
	incarnation, err := p.config.NextIncarnation()
	if err != nil {
		return err
	}
	p.listMu.Lock()
	defer p.listMu.Unlock()
	if err := p.loops.Err(); err != nil { // the node is announcing its stop with the present instance
		return err
	}
	before, err := p.setIdentity(incarnation, addr.String())
	if err != nil {
		return err
	}
	list, err := p.newList(addr.Addr().String())
	if err != nil {
		_, _ = p.setIdentity(before.Incarnation, before.Address) // this metadata was valid
		return err
	}
	_ = p.list.Shutdown() // always returns nil
	p.list = list
	return nil
}

// setIdentity changes this node's incarnation and address, and returns the node as it was. Callbacks of other
// incarnations are ignored from now on.
func (p *Pool) setIdentity(incarnation uint64, address string) (before Member, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, self := p.table.self, p.table.self
	self.Incarnation = incarnation
	self.Address = address
	meta, err := self.encode()
	if err != nil {
		return before, err
	}
	p.table.self = self
	p.meta = meta
	p.name = self.gossipName()
	for _, e := range p.table.others {
		e.unconfirmed = true
	}
	p.changedLocked()
	return before, nil
}

// rejoin introduces a new instance of memberlist to the live members. The instance never probes a member that
// it has not learned of, so such a member counts as failed until joinLoop finds it.
func (p *Pool) rejoin() {
	p.mu.Lock()
	live, _ := p.table.addresses()
	p.mu.Unlock()
	p.join(parseAll(slices.Collect(maps.Keys(live))))

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.table.others {
		if e.unconfirmed && p.loops.Err() == nil {
			p.memberGoneLocked(e.name)
		}
	}
}
