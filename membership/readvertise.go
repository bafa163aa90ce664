package membership

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
)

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
