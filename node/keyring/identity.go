package keyring

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// memberName is the name in every member's certificate, so that a member can be verified at any
// address.
const memberName = "member.relay.internal"

// Identity holds the certificate that a process presents and the CAs that it trusts. Its network
// keys can be replaced while connections are open. It is safe for concurrent use.
type Identity struct {
	state        atomic.Pointer[state]
	hosts        Hosts
	operatorCert atomic.Pointer[tls.Certificate] // the operator's certificate, or nil
	memberTime   atomic.Pointer[clockReading]    // nil on a member, and until a member has responded
	plain        sync.Map                        // address → time of the fallback to plaintext

}

// state holds everything that is derived from the network keys, so that it can be replaced
// atomically.
type state struct {
	ring  *Ring // nil for a token holder
	roots *x509.CertPool
	keys  []KeyID // network keys whose CAs are in roots
	// members holds the CAs that are trusted to certify members. For a client node, this is only
	// the CA in its token, the first element of keys. Its other CAs came from a member, which might
	// have used a stolen network key.
	members *x509.CertPool
	own     *tls.Certificate
	tokens  tokenKeys
	public  publicLeaf

	verified tokenCache
}

// NewMember returns the identity of a node that has the network key. hosts lists the names and
// addresses at which clients such as browsers reach the node.
func NewMember(ring *Ring, hosts Hosts) *Identity {
	i := &Identity{hosts: hosts}
	i.Use(ring)
	return i
}

// Use replaces a member's network keys. Peers that were authenticated by a removed network key are
// rejected from their next request or connection.
func (i *Identity) Use(ring *Ring) {
	roots := ring.roots()
	i.state.Store(&state{
		ring:    ring,
		roots:   roots,
		members: roots,
		keys:    ring.IDs(),
		tokens:  ring.tokenKeys(),
		own:     ring.issue(leaf{names: []string{memberName}, from: validFrom, until: validUntil}),
	})
}

// Ring returns the network keys, or nil for a token holder.
func (i *Identity) Ring() *Ring { return i.state.Load().ring }

// CheckToken verifies a token that a client presented, or the result of [ShortToken] for a token that
// was verified before. It does not check for revocation. It returns ErrToken, ErrTokenKey,
// ErrTokenExpired or ErrShortToken.
func (i *Identity) CheckToken(text string, now time.Time) (Token, error) {
	s := i.state.Load()
	sum, short := parseShortToken(text)
	if !short {
		sum = digestOf(text)
	}
	if t, known := s.verified.get(sum); known && now.Before(t.Expires.Add(clockLeeway)) {
		return t, nil
	}
	if short {
		return Token{}, ErrShortToken
	}
	t, err := s.tokens.check(text, now)
	if err == nil {
		s.verified.put(sum, t)
	}
	return t, err
}

// Peer identifies the other end of a connection, according to its certificate.
type Peer struct {
	Member bool   // has the network key
	Client string // id of a client node, or empty
}

// PeerOf identifies the peer of a connection. It returns the zero Peer if there is no verified
// certificate, or if the certificate's network key has since been removed.
func (i *Identity) PeerOf(conn *tls.ConnectionState) Peer {
	if conn == nil || len(conn.VerifiedChains) == 0 {
		return Peer{}
	}
	s := i.state.Load()
	by := verifiedBy(conn.VerifiedChains)
	peer := peerOf(conn.PeerCertificates[0])
	trusted := s.keys
	if peer.Member && s.ring == nil {
		trusted = s.keys[:1]
	}
	if !slices.ContainsFunc(by, func(id KeyID) bool { return slices.Contains(trusted, id) }) {
		return Peer{}
	}
	return peer
}

func peerOf(cert *x509.Certificate) Peer {
	if cert.VerifyHostname(memberName) == nil {
		return Peer{Member: true}
	}
	for _, name := range cert.DNSNames {
		if id, ok := strings.CutSuffix(name, clientName); ok {
			return Peer{Client: id}
		}
	}
	return Peer{}
}
