package keyring

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"
	"uuid"
)

// ClientKey is the permanent key pair of a client node. The node id is derived from the public key,
// so no other node can get a certificate for that id, and members need not record who owns it.
type ClientKey struct{ private *ecdsa.PrivateKey }

// NewClientKey generates a random key pair.
func NewClientKey() ClientKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic("keyring: " + err.Error()) // never fails, see crypto/rand
	}
	return ClientKey{key}
}

// ParseClientKey parses the format that Secret returns.
func ParseClientKey(secret []byte) (ClientKey, error) {
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), secret)
	if err != nil {
		return ClientKey{}, errors.New("invalid private key for a client node")
	}
	return ClientKey{key}, nil
}

// Secret returns the private key.
func (k ClientKey) Secret() []byte {
	raw, err := k.private.Bytes()
	if err != nil {
		panic("keyring: " + err.Error()) // only for an invalid private key
	}
	return raw
}

// String returns the node id, so that logs and errors cannot reveal the private key by accident.
func (k ClientKey) String() string { return k.ID() }

// GoString is String, for %#v.
func (k ClientKey) GoString() string { return k.ID() }

// Public returns the public key, which a member certifies.
func (k ClientKey) Public() []byte { return publicBytes(&k.private.PublicKey) }

// ID returns the node id that is derived from the key pair.
func (k ClientKey) ID() string { return clientID(k.Public()) }

var errPublicKey = errors.New("invalid public key for a client node")

// CheckPublicKey returns an error unless [Ring.Issue] accepts a public key.
func CheckPublicKey(public []byte) error {
	if _, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), public); err != nil {
		return errPublicKey
	}
	return nil
}

// IDOf returns the node id of a public key.
func IDOf(public []byte) string { return clientID(public) }

// clientID returns a version 8 UUID (RFC 9562) with 122 bits of the public key's digest. Other
// nodes have random version 4 UUIDs.
func clientID(public []byte) string {
	sum := sha256.Sum256(append([]byte("bucket-relay/1 client"), public...))
	b := sum[:16]
	b[6] = b[6]&0x0f | 0x80
	b[8] = b[8]&0x3f | 0x80
	return uuid.UUID(b).String()
}

var clientForm = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)

// IsClient reports whether an id is that of a client node with a key pair.
func IsClient(node string) bool { return clientForm.MatchString(node) }

// clientName is the suffix of the only DNS name in a client node's certificate. The node id
// precedes it.
const clientName = ".client.relay.internal"

// NameOf returns the TLS server name of a client node, or of any member if node is "". It returns
// "" for peers that cannot authenticate: bucket-relay for Node.js, and client nodes without a
// token.
func NameOf(node string) string {
	switch {
	case node == "":
		return memberName
	case IsClient(node):
		return node + clientName
	}
	return ""
}

// Credentials are what a member issues to a client node in exchange for its token. The client node
// needs them to receive files.
type Credentials struct {
	Certificate [][]byte    `json:"certificate"` // DER, the leaf first
	Keys        []PublicKey `json:"keys"`
}

// PublicKey is the public part of a network key: its ID, the public key of its CA, and the public
// key that verifies its tokens.
type PublicKey struct {
	ID     string `json:"id"`
	CA     []byte `json:"ca"`
	Tokens []byte `json:"tokens"`
}

// credentialsLifetime is the maximum lifetime of a client node's certificate. The node renews the
// certificate long before it expires.
const credentialsLifetime = 30 * 24 * time.Hour

// Issue creates credentials for the client node with the given public key and token. They expire no
// later than the token. They are valid from 1970, because a peer's clock may be weeks behind.
// The token's network key signs the certificate, so that a forged token gains nothing that outlasts its network key.
//
// The certificate lists the node's name and the token's send scopes (see Granted) and its collect scopes (see
// CheckCollector). The client node presents it to other nodes instead of the token, which they
// could reuse. A saved certificate that 0.4.0 or earlier has issued names no holder.
func (r *Ring) Issue(public []byte, t Token, now time.Time) (Credentials, error) {
	return r.certify(public, t, now.Add(credentialsLifetime), nil)
}

const (
	// commandLifetime is short, because the token may belong to another machine by the time that the certificate is used.
	commandLifetime = 24 * time.Hour
	// commandMark is in the subject of a command's certificate.
	commandMark = "command"
)

// IssueToCommand is like [Ring.Issue] for a command that uses the token of a site.
func (r *Ring) IssueToCommand(public []byte, t Token, now time.Time) (Credentials, error) {
	return r.certify(public, t, now.Add(commandLifetime), []string{commandMark})
}

// IsOfCommand reports whether a peer's certificate is from [Ring.IssueToCommand]. The caller must first have authenticated
// the connection with PeerOf.
func IsOfCommand(conn *tls.ConnectionState) bool {
	return slices.Contains(conn.PeerCertificates[0].Subject.Province, commandMark)
}

func (r *Ring) certify(public []byte, t Token, until time.Time, marks []string) (Credentials, error) {
	key, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), public)
	if err != nil {
		return Credentials{}, errPublicKey
	}
	if t.Expires.Before(until) {
		until = t.Expires
	}
	var send []string
	for _, scope := range t.Scopes {
		if scope == ScopeAdmin {
			scope = ScopeSend + "*"
		}
		if strings.HasPrefix(scope, ScopeSend) {
			send = append(send, scope)
		}
	}
	c := Credentials{Certificate: r.upTo(t.Key).sign(leaf{
		subject: pkix.Name{
			SerialNumber:       t.ID,
			OrganizationalUnit: []string{strings.Join(send, " ")},
			Organization:       []string{collectAttribute(t)},
			Locality:           strings.Fields(t.NameOf(clientID(public))),
			Province:           marks,
		},
		names: []string{clientID(public) + clientName},
		from:  validFrom,
		until: until,
	}, key)}
	for _, m := range r.keys {
		c.Keys = append(c.Keys, PublicKey{m.id.String(), publicBytes(&m.ca.key.PublicKey), m.tokens.Public().(ed25519.PublicKey)})
	}
	return c, nil
}

// Granted returns the send scopes in a client node's certificate as a Token. The caller must first
// have authenticated the connection with PeerOf. Granted returns ErrTokenExpired if the certificate
// has expired.
func Granted(conn *tls.ConnectionState, now time.Time) (Token, error) {
	cert := conn.PeerCertificates[0]
	if now.After(cert.NotAfter) {
		return Token{}, ErrTokenExpired
	}
	return Token{
		ID:      tokenOf(cert),
		Scopes:  strings.Fields(strings.Join(cert.Subject.OrganizationalUnit, " ")),
		Expires: cert.NotAfter,
		Holder:  strings.Join(cert.Subject.Locality, " "),
	}, nil
}

// tokenOf returns the id of the token for which a client node's certificate was issued.
func tokenOf(cert *x509.Certificate) string { return cert.Subject.SerialNumber }

// FromToken returns the identity of a token holder, which trusts the nodes of the token's network
// and presents no certificate. The returned Token is not verified; only nodes verify tokens.
func FromToken(text string) (*Identity, Token, error) {
	i := new(Identity)
	t, err := i.UseToken(text, ClientKey{}, Credentials{})
	if err != nil {
		return nil, t, err
	}
	return i, t, nil
}

// UseToken configures the identity of a client node. The node trusts the CAs in the token and in c,
// and presents the certificate in c, which must match key. Pass zero values for key and c if there
// are no credentials yet. On error, the identity is unchanged.
func (i *Identity) UseToken(text string, key ClientKey, c Credentials) (Token, error) {
	t, id, ca, err := readToken(text)
	if err != nil {
		return t, err
	}
	s := &state{roots: x509.NewCertPool(), members: x509.NewCertPool(), tokens: make(tokenKeys)}
	s.trust(id, ca)
	s.members.AddCert(anchor(id, ca))
	for _, k := range c.Keys {
		id, err := parseKeyID(k.ID)
		if err != nil || len(k.Tokens) != ed25519.PublicKeySize {
			return t, fmt.Errorf("the credentials have an invalid entry for network key %q", k.ID)
		}
		ca, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), k.CA)
		if err != nil {
			return t, fmt.Errorf("the credentials have an invalid CA for network key %q: %w", k.ID, err)
		}
		s.trust(id, ca)
		s.tokens[k.ID] = k.Tokens
	}
	if len(c.Certificate) > 0 {
		leaf, err := x509.ParseCertificate(c.Certificate[0])
		if err != nil || !key.private.PublicKey.Equal(leaf.PublicKey) {
			return t, errors.New("the certificate in the credentials is corrupt or belongs to another node")
		}
		s.own = &tls.Certificate{Certificate: c.Certificate, PrivateKey: key.private, Leaf: leaf}
	}
	i.state.Store(s)
	return t, nil
}

// trust adds a trusted CA, given its public key.
func (s *state) trust(id KeyID, ca *ecdsa.PublicKey) {
	if !slices.Contains(s.keys, id) {
		s.roots.AddCert(anchor(id, ca))
		s.keys = append(s.keys, id)
	}
}

// HasCertificate reports whether the identity has an unexpired certificate to present.
func (i *Identity) HasCertificate(now time.Time) bool {
	s := i.state.Load()
	return s.own != nil && (s.ring != nil || now.Before(s.own.Leaf.NotAfter))
}

// ErrScope is returned for a client node whose token does not allow it to collect for a cluster.
var ErrScope = errors.New("the node's token does not allow collecting for this cluster")

// collectPrefix marks the subject attribute of a client node's certificate that lists its collect
// scopes. It is separate from the send scopes, which other nodes grant to the holder of the certificate.
const collectPrefix = "scopes:"

// MayCollect reports whether the token allows its holder to receive the files of a cluster.
func (t Token) MayCollect(cluster string) bool {
	return t.May(ScopeAdmin) || t.May(ScopeCollect+cluster)
}

// collectAttribute lists the scopes of a token that allow collecting.
func collectAttribute(t Token) string {
	return collectPrefix + strings.Join(slices.DeleteFunc(slices.Clone(t.Scopes), func(scope string) bool {
		return scope != ScopeAdmin && !strings.HasPrefix(scope, ScopeCollect)
	}), " ")
}

// CheckCollector returns ErrScope if a connection from [Guard.DialNamed] leads to a client node
// that may not collect for a cluster. If the node's certificate lists no scopes, recorded is
// asked for the scopes of the certificate's token. If recorded is nil or returns nil, the node
// is accepted.
func CheckCollector(conn net.Conn, cluster string, recorded func(token string) []string) error {
	cert := clientCertificate(conn)
	if cert == nil {
		return nil
	}
	token := Token{ID: tokenOf(cert)}
	if scopes, listed := strings.CutPrefix(strings.Join(cert.Subject.Organization, " "), collectPrefix); listed {
		token.Scopes = strings.Fields(scopes)
	} else if recorded == nil {
		return nil
	} else {
		token.Scopes = recorded(token.ID)
		if token.Scopes == nil {
			return nil
		}
	}
	if !token.MayCollect(cluster) {
		return fmt.Errorf("%w: token %s lacks the scope %s%s", ErrScope, token.ID, ScopeCollect, cluster)
	}
	return nil
}

// GrantedToCollect is like [Granted] for the scopes that allow collecting. It does not check the expiry.
func GrantedToCollect(conn *tls.ConnectionState) Token {
	cert := conn.PeerCertificates[0]
	token := Token{ID: tokenOf(cert)}
	if scopes, listed := strings.CutPrefix(strings.Join(cert.Subject.Organization, " "), collectPrefix); listed {
		token.Scopes = strings.Fields(scopes)
	}
	return token
}

// PeerToken returns the id of the token of the client node that a connection from [Guard.DialNamed] leads to,
// or "" for any other peer.
func PeerToken(conn net.Conn) string {
	if cert := clientCertificate(conn); cert != nil {
		return tokenOf(cert)
	}
	return ""
}

// IsAdmin reports whether the identity is a client node whose certificate lists the scope admin.
func (i *Identity) IsAdmin() bool {
	own := i.state.Load().own
	if own == nil || own.Leaf == nil {
		return false
	}
	scopes, _ := strings.CutPrefix(strings.Join(own.Leaf.Subject.Organization, " "), collectPrefix)
	return slices.Contains(strings.Fields(scopes), ScopeAdmin)
}
