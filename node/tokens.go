package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// errRevoked is returned for a revoked token.
var errRevoked = errors.New("the token was revoked")

// peer is an open HTTP connection. Only the goroutine that handles the current request uses token,
// by and plain.
type peer struct {
	net.Conn
	opened time.Time
	token  keyring.Token // the token of the current request
	by     string        // human-readable name of the authenticated caller
	plain  *http.Request // the last request that was counted as unencrypted
}

type peerKey struct{}

// withPeer adds a connection's peer to the context of its requests.
func withPeer(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, peerKey{}, &peer{Conn: conn, opened: time.Now()})
}

func peerOf(ctx context.Context) *peer {
	if p, ok := ctx.Value(peerKey{}).(*peer); ok {
		return p
	}
	return &peer{}
}

// cut closes the connection immediately, without the TLS shutdown.
func (p *peer) cut() {
	conn := p.Conn
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	if conn != nil {
		_ = conn.Close() // pending reads and writes get an error
	}
}

// shownTokens tracks the requests in flight that are authenticated by a token or the network key. An
// upload or a long poll must not outlive its credential. The zero value is ready to use. Safe for
// concurrent use.
type shownTokens struct {
	mu   sync.Mutex
	open map[*http.Request]string // the token's id; "" for a member
}

// add tracks a request until it ends.
func (s *shownTokens) add(r *http.Request, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.open[r]; known { // a request may need several rights
		return
	}
	if s.open == nil {
		s.open = make(map[*http.Request]string)
	}
	s.open[r] = id
	context.AfterFunc(r.Context(), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.open, r)
	})
}

// cut aborts the requests for which over returns true.
func (s *shownTokens) cut(over func(r *http.Request, id string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for r, id := range s.open {
		if over(r, id) {
			peerOf(r.Context()).cut()
		}
	}
}

// isOfRemovedKey reports whether a request was authenticated by a network key that has been removed.
func (n *Node) isOfRemovedKey(r *http.Request, _ string) bool {
	if n.guard.Who(r.TLS) != (keyring.Peer{}) {
		return false
	}
	_, err := n.guard.CheckToken(tokenOf(r), time.Now())
	return errors.Is(err, keyring.ErrTokenKey) || tokenOf(r) == ""
}

// admitToken rejects a revoked token. It tracks the request first, so that either this check sees a
// concurrent revocation or tokenLoop sees the request.
func (n *Node) admitToken(r *http.Request, id string) error {
	n.shown.add(r, id)
	if n.network.IsRevoked(id) {
		return fmt.Errorf("%w: %s", errRevoked, id)
	}
	return nil
}

// wasInTheOpen reports whether a request arrived unencrypted from an untrusted address. Loopback is
// trusted, because a local proxy may have terminated TLS.
func (n *Node) wasInTheOpen(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	local := err == nil && from.Addr().Unmap().IsLoopback()
	return r.TLS == nil && !local && !n.guard.Rules().Plain && !n.guard.IsPlainFrom(r.RemoteAddr)
}

// tokens implements [httpapi.Tokens] for a node.
type tokens struct{ *Node }

var errNoKey = fmt.Errorf("%w: this node has no network key, and so no tokens; 'bucket-relay key --help' tells how it gets one", httpapi.ErrNotFound)

// ring returns the network keys that sign tokens.
func (t tokens) ring() (*keyring.Ring, error) {
	switch {
	case t.guard == nil:
		return nil, errNoKey
	case t.guard.Ring() == nil:
		return nil, fmt.Errorf("%w: ask one of its servers: %s", httpapi.ErrClientOnly, strings.Join(t.cfg.Network.Servers, ", "))
	}
	return t.guard.Ring(), nil
}

// CA implements httpapi.Tokens.
func (t tokens) CA() ([]byte, error) {
	ring, err := t.ring()
	if err != nil {
		return nil, err
	}
	return ring.CA(), nil
}

const (
	leastValid = time.Minute
	mostValid  = 10 * 365 * 24 * time.Hour
	mostScopes = 100 // the scopes must fit into a header and a certificate
)

// NewToken implements httpapi.Tokens. The caller must be authenticated even on an insecure node,
// because the token would stay valid after the network is closed.
func (t tokens) NewToken(ctx context.Context, req httpapi.TokenRequest) (out httpapi.Token, err error) {
	ring, err := t.ring()
	if err != nil {
		return out, err
	}
	by := peerOf(ctx).by
	if by == "" {
		return out, fmt.Errorf("%w: only who has a token can make another: run the command on a node's machine, as a user who may read its data directory",
			httpapi.ErrNoToken)
	}
	valid, err := time.ParseDuration(req.Valid)
	if err != nil || valid < leastValid || valid > mostValid {
		return out, fmt.Errorf("%w: valid %.40q: want a time span from %v to %v", httpapi.ErrInvalid, req.Valid, leastValid, mostValid)
	}
	for _, scope := range req.Scopes {
		if err := checkScope(scope); err != nil {
			return out, err
		}
	}
	if len(req.Scopes) == 0 || len(req.Scopes) > mostScopes {
		return out, fmt.Errorf("%w: a token has 1 to %d scopes: read, admin, send:CLUSTER or collect:CLUSTER; '*' is every cluster", httpapi.ErrInvalid, mostScopes)
	}
	now := time.Now().UTC().Truncate(time.Second) // tokens have a precision of one second
	token := keyring.Token{Scopes: req.Scopes, Made: now, Expires: now.Add(valid)}
	text := ring.Sign(&token, t.commonKey(ring))
	out = httpapi.Token{ID: token.ID, Scopes: token.Scopes, Made: token.Made, Expires: token.Expires, By: by}
	if t.cfg.Kind() != config.KindStatic {
		if err := t.network.PutToken(ctx, out); err != nil {
			return httpapi.Token{}, err
		}
	}
	out.Text = text
	return out, nil
}

// commonKey returns the newest network key that all members have. During a rotation, members that
// lack the new network key would reject tokens signed with it.
func (t tokens) commonKey(ring *keyring.Ring) keyring.KeyID {
	all, _ := t.network.Members() // there are none in a static network
	for _, id := range ring.IDs() {
		if !slices.ContainsFunc(all.Members, func(m httpapi.Member) bool { return len(m.Keys) > 0 && !slices.Contains(m.Keys, id.String()) }) {
			return id
		}
	}
	return keyring.KeyID{} // selects the newest network key
}

// checkScope validates a scope: read, admin, or send: or collect: followed by a cluster name or *.
func checkScope(scope string) error {
	if scope == keyring.ScopeRead || scope == keyring.ScopeAdmin {
		return nil
	}
	for _, kind := range []string{keyring.ScopeSend, keyring.ScopeCollect} {
		if cluster, ok := strings.CutPrefix(scope, kind); ok && (cluster == "*" || fsm.CheckIdent(cluster) == nil) {
			return nil
		}
	}
	return fmt.Errorf("%w: scope %.100q: want read, admin, send:CLUSTER or collect:CLUSTER", httpapi.ErrInvalid, scope)
}

// recorded returns an error in a static network, which keeps no token records. A member keeps them
// even before it has the network key.
func (t tokens) recorded() error {
	if t.cfg.Kind() == config.KindStatic {
		if t.guard == nil {
			return errNoKey
		}
		return fmt.Errorf("%w: nobody keeps records of tokens here. To lock one out, replace the network key on all nodes, "+
			"which ends all tokens that it signed, and make new ones", httpapi.ErrStaticNetwork)
	}
	return nil
}

// PutToken implements httpapi.Tokens.
func (t tokens) PutToken(ctx context.Context, record httpapi.Token) error {
	if err := t.recorded(); err != nil {
		return err
	}
	return t.network.PutToken(ctx, record)
}

// Tokens implements httpapi.Tokens.
func (t tokens) Tokens(ctx context.Context) (httpapi.TokenList, error) {
	if err := t.recorded(); err != nil {
		return httpapi.TokenList{}, err
	}
	return t.network.Tokens(ctx)
}

// RevokeToken implements httpapi.Tokens.
func (t tokens) RevokeToken(ctx context.Context, id string) error {
	if err := t.recorded(); err != nil {
		return err
	}
	return t.network.RevokeToken(ctx, id)
}
