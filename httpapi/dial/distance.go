package dial

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// nearRoundTrip is the round trip below which a peer counts as part of the local network. It is the only
// threshold for distance: timeouts, compression, backoff and concurrency all follow from it.
const nearRoundTrip = 10 * time.Millisecond

// nearFor is how long a short round trip outweighs later long ones. A busy LAN delays some handshakes,
// whereas a distant link never has a short round trip.
const nearFor = 10 * time.Minute

// Measurement describes the network path to a peer. The zero value means that nothing is known.
type Measurement struct {
	RoundTrip time.Duration // excluding queueing delay
	Near      bool          // the peer is on this machine or on the local network
}

// Distant reports whether the peer is known to be beyond the local network.
func (m Measurement) Distant() bool { return m.RoundTrip > 0 && !m.Near }

// isNear reports whether a peer with this minimum round trip is on the local network.
func isNear(peer netip.Addr, least time.Duration) bool {
	isQuick := least > 0 && least < nearRoundTrip
	return peer.IsLoopback() || isQuick
}

// estimate combines the measurements of successive connections over one path.
type estimate struct {
	Measurement
	nearAt time.Time // of the last measurement that was near
}

// add returns the estimate after the measurement m. A near peer stays near for a while, unless the round
// trip is so long that this machine has probably moved to another link.
func (e estimate) add(m Measurement) estimate {
	switch {
	case m.Near:
		return estimate{m, time.Now()}
	case m.RoundTrip < congested && time.Since(e.nearAt) < nearFor:
		return e
	}
	return estimate{Measurement: m}
}

// nearbyError is the error of a dial that failed sooner than a distant host can respond.
type nearbyError struct{ error }

func (e nearbyError) Unwrap() error { return e.error }

// FailedNearby reports whether err comes from a call to [Route.Dial] that failed on this machine or on the
// local network. Such an attempt has sent nothing over a metered link.
func FailedNearby(err error) bool {
	_, ok := errors.AsType[nearbyError](err)
	return ok
}

// Connected reports whether a request failed only after a connection had been opened. That includes a
// connection to an intermediary, if the error of the [Route] has a method Connected that says so.
func Connected(err error) bool {
	if via, ok := errors.AsType[interface {
		error
		Connected() bool
	}](err); ok {
		return via.Connected()
	}
	op, ok := errors.AsType[*net.OpError](err)
	return !ok || op.Op != "dial"
}

const (
	// maxLengthened is the limit up to which a connect timeout doubles after each expiry. A longer
	// attempt would notice the end of an outage late, because TCP resends its SYN ever more rarely.
	maxLengthened = 8 * time.Second
	// nearRetries is how often a connect to a near host expires before one attempt gets
	// maxLengthened. The host is probably down, but this machine may have moved to a slow link.
	nearRetries = 20
	// maxResendTime is the most time that a connect gets for resending lost packets.
	maxResendTime = 3 * time.Second
	// maxConnect limits a connect however slow the link is.
	maxConnect = time.Minute
	// fresh is how long a sample describes the queues of a link.
	fresh = 5 * time.Second
	// congested is the round trip from which a near host is treated like a distant one.
	congested = 100 * time.Millisecond
	// maxRemembered limits the entries in each map of type paths. A full map is cleared, so its hosts or
	// addresses are measured again.
	maxRemembered = 8192
)

// paths remembers what connections have measured. It is safe for concurrent use.
type paths struct {
	mu       sync.Mutex // guards the fields below, peer.expiries and peer.path
	hosts    map[netip.Addr]host
	peers    map[netip.AddrPort]*peer
	resolved map[string]netip.Addr // by the address as it was dialed
	relayed  map[string]*peer      // by the address of the far end; see Through
}

// host is the latest sample of a connection to one IP address.
type host struct {
	estimate
	smoothed time.Duration // round trip including queueing delay
	at       time.Time
}

// peer is the state that all connections to one IP address and port share.
type peer struct {
	expiries int      // consecutive connects that timed out
	path     estimate // of a relayed peer: the whole path
	// silentSince is the start of the silence that ended the last stalled connection.
	silentSince atomic.Pointer[time.Time]
}

func (p *paths) measured(address string) Measurement {
	p.mu.Lock()
	defer p.mu.Unlock()
	if to := p.relayed[address]; to != nil {
		return to.path.Measurement
	}
	return p.hosts[p.resolved[address]].Measurement
}

// lastAddr returns the IP address of the last connection to address, or the zero Addr.
func (p *paths) lastAddr(address string) netip.Addr {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.resolved[address]
}

// expiries returns how many consecutive connects to an address have timed out.
func (p *paths) expiries(to netip.AddrPort) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.peerLocked(to).expiries
}

// recordExpiry records a connect that timed out. earlier is the number of expiries when it started,
// so that concurrent connects count once.
func (p *paths) recordExpiry(to netip.AddrPort, earlier int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if state := p.peerLocked(to); state.expiries == earlier {
		state.expiries++
	}
}

// recordConnect records a successful connect to address, which resolved to the peer to.
func (p *paths) recordConnect(address string, to netip.AddrPort) *peer {
	p.mu.Lock()
	defer p.mu.Unlock()
	remember(&p.resolved, address, to.Addr())
	state := p.peerLocked(to)
	state.expiries = 0
	return state
}

// recordSample records the state of a connection that has just made progress.
func (p *paths) recordSample(to netip.Addr, m Measurement, smoothed time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	remember(&p.hosts, to, host{p.hosts[to].add(m), smoothed, time.Now()})
}

// connectTimeout returns the time for a connect. base is the timeout on an idle
// LAN, and expiries counts the preceding timeouts. The result may grow while the connect waits.
func (p *paths) connectTimeout(to netip.Addr, base time.Duration, expiries int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.hosts[to]
	if time.Since(h.at) > fresh {
		h.smoothed = 0
	}
	if to.IsLoopback() {
		return base
	}
	if h.Near && h.smoothed < congested {
		if expiries%nearRetries == nearRetries-1 {
			return max(base, maxLengthened)
		}
		return base
	}
	roundTrip := max(h.smoothed, h.RoundTrip)
	timeout := max(base, min(base<<min(expiries, 10), maxLengthened)) + 4*roundTrip + min(40*roundTrip, maxResendTime)
	return min(timeout, max(base, maxConnect))
}

func (p *paths) peerLocked(to netip.AddrPort) *peer {
	if p.peers[to] == nil {
		remember(&p.peers, to, new(peer))
	}
	return p.peers[to]
}

// remember sets an entry of a map that is created on demand and holds at most maxRemembered entries.
func remember[K comparable, V any](m *map[K]V, key K, value V) {
	_, has := (*m)[key]
	wouldOverflow := !has && len(*m) >= maxRemembered
	if *m == nil || wouldOverflow {
		*m = make(map[K]V)
	}
	(*m)[key] = value
}
