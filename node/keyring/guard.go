package keyring

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// Rules are the operator's exceptions to encryption and authentication.
type Rules struct {
	// Plain lets members use plaintext with peers that do not support TLS, while the network key is
	// rolled out. A man in the middle can then read all traffic.
	Plain bool
	// From lists the addresses whose requests need neither encryption nor a token.
	From []netip.Prefix
}

// IsPlainFrom reports whether an address needs neither encryption nor a token.
func (r Rules) IsPlainFrom(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && slices.ContainsFunc(r.From, func(p netip.Prefix) bool { return p.Contains(ip.Unmap().WithZone("")) })
}

// Guard secures all incoming and outgoing traffic of a node according to its network keys and
// rules. Both can be replaced at any time. A nil Guard passes connections through unchanged. A
// Guard is safe for concurrent use.
type Guard struct {
	*Identity
	plainClients
	rules   atomic.Pointer[Rules]
	revoked func(token string) bool
	log     *slog.Logger

	mu       sync.Mutex
	peerKeys map[netip.AddrPort]KeyID  // network key that each peer last used
	otherKey map[string]bool           // the members' addresses at which the last dial has met another network key
	logged   map[string]time.Time      // when each rejection was last logged, by address and reason
	open     map[*trackedConn]struct{} // connections with members and to client nodes
}

// NewGuard returns a Guard for a node. revoked reports whether the token with the given id is
// revoked, and may be nil. Call Cut after each new revocation.
func NewGuard(i *Identity, r Rules, revoked func(token string) bool, log *slog.Logger) *Guard {
	g := &Guard{
		Identity: i,
		revoked:  revoked,
		log:      log,
		peerKeys: make(map[netip.AddrPort]KeyID),
		otherKey: make(map[string]bool),
		logged:   make(map[string]time.Time),
		open:     make(map[*trackedConn]struct{}),
	}
	g.SetRules(r)
	return g
}

// SetRules replaces the rules.
func (g *Guard) SetRules(r Rules) {
	g.rules.Store(&r)
	g.Cut()
}

// Use replaces the network keys and closes the connections that are no longer trusted.
func (g *Guard) Use(ring *Ring) {
	g.Identity.Use(ring)
	g.Cut()
}

// KeyNames returns the IDs of the network keys in their gossip format, as concatenated raw bytes.
func (g *Guard) KeyNames() string {
	if g == nil {
		return ""
	}
	var names []byte
	for _, id := range g.Ring().IDs() {
		names = append(names, id[:]...)
	}
	return string(names)
}

// Rules returns the rules.
func (g *Guard) Rules() Rules { return *g.rules.Load() }

// ListenMembers wraps ln so that it accepts only peers with the network key, and plaintext peers
// while Rules.Plain is set.
func (g *Guard) ListenMembers(ln net.Listener) net.Listener {
	if g == nil {
		return ln
	}
	return memberListener{g.Identity.Listen(ln, true, func() bool { return g.Rules().Plain }, g.logRejection), g}
}

// ListenAll wraps ln so that it accepts both TLS and plaintext from any peer. The caller must
// authorize each request.
func (g *Guard) ListenAll(ln net.Listener) net.Listener {
	if g == nil {
		return ln
	}
	return publicListener{g.Identity.Listen(ln, false, func() bool { return true }, g.logRejection), g}
}

// publicListener logs requested host names that the node's certificates lack.
type publicListener struct {
	net.Listener
	guard *Guard
}

// Accept returns the next connection. It logs an unknown host name because a client that verifies
// names, such as curl, closes the connection without an alert.
func (l publicListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if secured, ok := conn.(*tls.Conn); ok && !secured.NetConn().(*peekedConn).isFromNode {
		name := secured.ConnectionState().ServerName
		from := hostOf(conn.RemoteAddr().String())
		name = name[:min(len(name), maxReason)]
		if !l.guard.coversName(name) && l.guard.shouldLog(from+" "+name, time.Now()) {
			l.guard.log.Info("a client requested a host name that is not in this node's certificate", "remote", from, "name", name, "remedy", "add the name to http_names")
		}
	}
	return conn, err
}

const (
	logRepeatInterval = 10 * time.Minute // interval before the same rejection is logged again
	maxLogged         = 1000             // maximum number of rejections logged per interval
	maxReason         = 200              // in bytes; an error may contain untrusted input
)

// logRejection logs a rejected connection and the reason, with rate limiting.
func (g *Guard) logRejection(conn net.Conn, cause error) {
	from := hostOf(conn.RemoteAddr().String())
	if errors.Is(cause, io.EOF) || dial.Is(cause, syscall.ECONNRESET) { // typical of load balancer health checks
		g.log.Debug("peer closed the connection before the handshake", "remote", from)
		return
	}
	if broken, ok := errors.AsType[*net.OpError](cause); ok && !errors.Is(cause, ErrOtherKey) {
		cause = broken.Err // drop the port numbers, which would defeat deduplication
	}
	reason := cause.Error()
	reason = reason[:min(len(reason), maxReason)]
	if g.shouldLog(from+" "+reason, time.Now()) {
		g.log.Warn("connection rejected", "remote", from, "local", conn.LocalAddr().String(), "err", reason)
	}
}

// shouldLog reports whether a rejection should be logged now.
func (g *Guard) shouldLog(refusal string, now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now.Sub(g.logged[refusal]) < logRepeatInterval {
		return false
	}
	if len(g.logged) >= maxLogged {
		maps.DeleteFunc(g.logged, func(_ string, at time.Time) bool { return now.Sub(at) >= logRepeatInterval })
	}
	if len(g.logged) >= maxLogged {
		return false
	}
	g.logged[refusal] = now
	return true
}

func hostOf(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return host
}

// IsPlainFrom is [Rules.IsPlainFrom] for the current rules.
func (g *Guard) IsPlainFrom(address string) bool { return g.Rules().IsPlainFrom(address) }

// DialMember secures a connection to a member.
func (g *Guard) DialMember(ctx context.Context, address string, dial Dialer) (net.Conn, error) {
	if g == nil {
		return dial(ctx)
	}
	conn, err := g.DialNamed(ctx, address, memberName, dial)
	g.mu.Lock()
	defer g.mu.Unlock()
	if errors.Is(err, ErrOtherKey) {
		g.otherKey[address] = true
	} else {
		delete(g.otherKey, address)
	}
	return conn, err
}

// HasOtherKey reports whether the last call of [Guard.DialMember] for an address has failed with [ErrOtherKey].
func (g *Guard) HasOtherKey(address string) bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.otherKey[address]
}

// DialNamed secures a connection to the node with a name from [NameOf]. It returns ErrRevoked for a
// client node whose token was revoked.
func (g *Guard) DialNamed(ctx context.Context, address, name string, dial Dialer) (net.Conn, error) {
	plain := g.Rules().Plain && g.Ring() != nil // a token holder must not send its token in plaintext
	conn, err := g.Dial(ctx, address, name, plain, dial)
	if err != nil {
		return nil, err
	}
	if secured, ok := conn.(*tlsConn); ok {
		if at, err := netip.ParseAddrPort(conn.RemoteAddr().String()); err == nil {
			g.recordPeerKey(at, verifiedBy(secured.ConnectionState().VerifiedChains)[0])
		}
	}
	return g.track(conn)
}

// memberListener keeps track of the connections of members.
type memberListener struct {
	net.Listener
	guard *Guard
}

// Accept returns the next connection from a member.
func (l memberListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if conn, err = l.guard.track(conn); err == nil {
			return conn, nil
		}
	}
}

// trackedConn is a long-lived connection with a member or to a client node. Cut closes it when its
// certificate is no longer trusted, or when it uses plaintext and that is no longer allowed.
type trackedConn struct {
	net.Conn
	guard  *Guard
	client *x509.Certificate // the peer's certificate, if the peer is a client node
	// ownToken identifies the token for which this node's certificate on the connection was issued.
	ownToken string
}

// track registers a connection for Cut. On error it closes the connection.
func (g *Guard) track(conn net.Conn) (net.Conn, error) {
	k := &trackedConn{Conn: conn, guard: g}
	if secured, ok := conn.(*tlsConn); ok {
		if certs := secured.ConnectionState().PeerCertificates; len(certs) > 0 && peerOf(certs[0]).Client != "" {
			k.client = certs[0]
			k.ownToken = secured.ownToken
		}
	}
	g.mu.Lock()
	g.open[k] = struct{}{}
	g.mu.Unlock()
	if err := g.checkTrust(conn); err != nil { // covers a change between the handshake and the registration
		_ = k.Close()
		return nil, err
	}
	return k, nil
}

// NetConn returns the wrapped connection.
func (k *trackedConn) NetConn() net.Conn { return k.Conn }

// Close closes the connection and forgets it.
func (k *trackedConn) Close() error {
	k.guard.mu.Lock()
	delete(k.guard.open, k)
	k.guard.mu.Unlock()
	return k.Conn.Close()
}

// checkTrust returns the reason why a connection would be rejected now, or nil.
func (g *Guard) checkTrust(conn net.Conn) error {
	secured, ok := conn.(dial.Secured)
	if !ok {
		if g.Rules().Plain {
			return nil
		}
		return ErrPlain
	}
	state := secured.ConnectionState()
	switch peer := g.PeerOf(&state); {
	case peer == Peer{}:
		return ErrOtherKey
	case peer.Client != "" && g.revoked != nil && g.revoked(tokenOf(state.PeerCertificates[0])):
		return ErrRevoked
	}
	return nil
}

// MayReuse reports whether a dialled connection may carry another request. It returns false for a
// connection to a client node if that node's certificate has expired, or if this node now has a
// certificate for another token. It returns false for a plain connection if neither Rules.Plain nor
// Rules.From allows it any longer. Cut leaves plain connections open, because the legacy collector
// never removes a partial file.
func (g *Guard) MayReuse(conn net.Conn) bool {
	if cert := clientCertificate(conn); cert != nil {
		return !g.Now().After(cert.NotAfter) && conn.(*trackedConn).ownToken == g.state.Load().ownToken()
	}
	_, cut := conn.(*trackedConn)
	return cut || g.Rules().Plain || g.IsPlainFrom(conn.RemoteAddr().String())
}

// clientCertificate returns the certificate of the client node that a dialled connection leads
// to. It returns nil for members and plain connections.
func clientCertificate(conn net.Conn) *x509.Certificate {
	if k, ok := conn.(*trackedConn); ok {
		return k.client
	}
	return nil
}

// Cut closes the connections that would now be rejected.
func (g *Guard) Cut() {
	g.mu.Lock()
	var untrusted []*trackedConn
	for k := range g.open {
		if g.checkTrust(k.Conn) != nil {
			untrusted = append(untrusted, k)
		}
	}
	g.mu.Unlock()
	for _, k := range untrusted {
		_ = k.Close() // the reader sees the error
	}
}

// verifiedBy returns the IDs of the network keys whose CAs verified the peer.
func verifiedBy(chains [][]*x509.Certificate) (ids []KeyID) {
	for _, chain := range chains {
		if id, err := parseKeyID(strings.TrimPrefix(chain[len(chain)-1].Subject.CommonName, caPrefix)); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// maxPeerKeys limits the size of Guard.peerKeys. It exceeds the number of members of any network.
const maxPeerKeys = 10_000

func (g *Guard) recordPeerKey(at netip.AddrPort, id KeyID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.peerKeys) >= maxPeerKeys {
		clear(g.peerKeys)
	}
	g.peerKeys[at] = id
}

// SealFor encrypts a packet with a network key that the destination is known to have. While
// Rules.Plain is set, a destination that has never used encryption gets the packet unencrypted.
func (g *Guard) SealFor(packet []byte, to netip.AddrPort) []byte {
	g.mu.Lock()
	id, known := g.peerKeys[to]
	g.mu.Unlock()
	if !known && g.Rules().Plain {
		return packet
	}
	return g.Ring().Seal(packet, id)
}

// OpenFrom decrypts a packet in place. ok is false if the packet must be dropped.
func (g *Guard) OpenFrom(packet []byte, from netip.AddrPort) (plain []byte, ok bool) {
	if !IsSealed(packet) {
		return packet, g.Rules().Plain
	}
	plain, err := g.Ring().Open(packet)
	if err != nil {
		return nil, false
	}
	g.recordPeerKey(from, KeyID(packet[1:packetHead]))
	return plain, true
}

// PlainClient describes a client that still sends unencrypted requests.
type PlainClient struct {
	Address  string
	Requests uint64
	Last     time.Time
}

// maxPlainClients limits the number of recorded clients. Requests from further clients count only
// toward the total.
const maxPlainClients = 1000

// plainClients counts requests without encryption. Safe for concurrent use.
type plainClients struct {
	mu    sync.Mutex
	by    map[string]PlainClient
	total uint64
}

// RecordPlain counts an unencrypted request from address, a host:port.
func (p *plainClients) RecordPlain(address string, now time.Time) {
	host := hostOf(address)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total++
	c, known := p.by[host]
	if !known && len(p.by) >= maxPlainClients {
		return
	}
	if p.by == nil {
		p.by = make(map[string]PlainClient)
	}
	p.by[host] = PlainClient{host, c.Requests + 1, now}
}

// Plain returns the number of unencrypted requests and their clients, most recent first.
func (p *plainClients) Plain() (total uint64, clients []PlainClient) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.by {
		clients = append(clients, c)
	}
	slices.SortFunc(clients, func(a, b PlainClient) int { return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Address, b.Address)) })
	return p.total, clients
}
