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
	"regexp"
	"slices"
	"strings"
	"time"
)

// ClientKey is the key pair of a client node, which it keeps for as long as it lives. The node's id
// follows from the public half, so nobody else can get a certificate for it, and no member has to
// remember whose an id is.
type ClientKey struct{ private *ecdsa.PrivateKey }

// NewClientKey draws a key pair.
func NewClientKey() ClientKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic("keyring: " + err.Error()) // never fails, see crypto/rand
	}
	return ClientKey{key}
}

// ParseClientKey reads what Secret returns.
func ParseClientKey(secret []byte) (ClientKey, error) {
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), secret)
	if err != nil {
		return ClientKey{}, errors.New("not the key of a client node")
	}
	return ClientKey{key}, nil
}

// Secret returns the private half.
func (k ClientKey) Secret() []byte {
	raw, err := k.private.Bytes()
	if err != nil {
		panic("keyring: " + err.Error()) // only for a key that is none
	}
	return raw
}

// String returns the node's id, so that no log and no error shows the key by accident.
func (k ClientKey) String() string { return k.ID() }

// GoString is String, for %#v.
func (k ClientKey) GoString() string { return k.ID() }

// Public returns the half that a member certifies.
func (k ClientKey) Public() []byte { return publicBytes(&k.private.PublicKey) }

// ID returns the id of the node that has the key.
func (k ClientKey) ID() string { return clientID(k.Public()) }

// clientID has the form of a version 8 UUID (RFC 9562), with 122 bits of a digest. Other nodes draw
// ids of version 4.
func clientID(public []byte) string {
	sum := sha256.Sum256(append([]byte("bucket-relay/1 client"), public...))
	b := sum[:16]
	b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

var clientForm = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)

// IsClient reports whether an id is that of a client node with a key pair.
func IsClient(node string) bool { return clientForm.MatchString(node) }

// A client node's certificate has its id in front of clientName, and no other name.
const clientName = ".client.relay.internal"

// NameOf returns the name that a client node, or for "" any member, is dialled by. It is "" for
// whoever can't prove who he is: the original's programs, and client nodes without a token.
func NameOf(node string) string {
	switch {
	case node == "":
		return memberName
	case IsClient(node):
		return node + clientName
	}
	return ""
}

// Credentials are what a client node gets from a member for its token, to receive files with.
type Credentials struct {
	Certificate [][]byte    `json:"certificate"` // DER, the leaf first
	Keys        []PublicKey `json:"keys"`
}

// PublicKey is what may be known of a network key: its name, its authority and the key that
// checks its tokens.
type PublicKey struct {
	ID     string `json:"id"`
	CA     []byte `json:"ca"`
	Tokens []byte `json:"tokens"`
}

// A client node's certificate is made for credentialsTime; it asks for another long before.
const credentialsTime = 30 * 24 * time.Hour

// Issue makes the credentials of the client node that has the private half of a key, for a token.
// They end with it, and begin a day ago for a clock that is behind.
//
// The certificate lists the token's send scopes (see Granted) and collect scopes (see CheckCollector).
// Its holder shows it to other nodes instead of the token, which they could use as their own.
func (r *Ring) Issue(public []byte, t Token, now time.Time) (Credentials, error) {
	key, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), public)
	if err != nil {
		return Credentials{}, errors.New("not the public key of a client node")
	}
	until := now.Add(credentialsTime)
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
	c := Credentials{Certificate: r.sign(leaf{
		subject: pkix.Name{SerialNumber: t.ID, OrganizationalUnit: []string{strings.Join(send, " ")}, Organization: []string{collectAttribute(t)}},
		names:   []string{clientID(public) + clientName}, from: now.Add(-24 * time.Hour), until: until,
	}, key)}
	for _, m := range r.members {
		c.Keys = append(c.Keys, PublicKey{m.id.String(), publicBytes(&m.ca.key.PublicKey), m.tokens.Public().(ed25519.PublicKey)})
	}
	return c, nil
}

// Granted returns what a client node may do by its certificate, which Who has believed: the part of
// its token that is about sending. ErrTokenExpired after its end.
func Granted(conn *tls.ConnectionState, now time.Time) (Token, error) {
	cert := conn.PeerCertificates[0]
	if now.After(cert.NotAfter) {
		return Token{}, ErrTokenExpired
	}
	return Token{ID: tokenOf(cert), Scopes: strings.Fields(strings.Join(cert.Subject.OrganizationalUnit, " ")), Expires: cert.NotAfter}, nil
}

// tokenOf returns the id of the token that a client node got its certificate for.
func tokenOf(cert *x509.Certificate) string { return cert.Subject.SerialNumber }

// FromToken returns the identity of a token's holder: it believes the nodes of the token's
// network, and shows no certificate. The token itself says what it says; only nodes check it.
func FromToken(text string) (*Identity, Token, error) {
	i := new(Identity)
	t, err := i.UseToken(text, ClientKey{}, Credentials{})
	if err != nil {
		return nil, t, err
	}
	return i, t, nil
}

// UseToken has a client node believe the nodes of its token's network, and those that its
// credentials name, and show the certificate that these have for its key. The zero values stand for
// none yet. After an error all is as before.
func (i *Identity) UseToken(text string, key ClientKey, c Credentials) (Token, error) {
	t, id, ca, err := readToken(text)
	if err != nil {
		return t, err
	}
	s := &state{roots: x509.NewCertPool(), members: x509.NewCertPool(), tokens: make(tokenKeys)}
	s.believe(id, ca)
	s.members.AddCert(anchor(id, ca))
	for _, k := range c.Keys {
		id, err := parseKeyID(k.ID)
		if err != nil || len(k.Tokens) != ed25519.PublicKeySize {
			return t, fmt.Errorf("key %q of the credentials is damaged", k.ID)
		}
		ca, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), k.CA)
		if err != nil {
			return t, fmt.Errorf("key %q of the credentials: %w", k.ID, err)
		}
		s.believe(id, ca)
		s.tokens[k.ID] = k.Tokens
	}
	if len(c.Certificate) > 0 {
		leaf, err := x509.ParseCertificate(c.Certificate[0])
		if err != nil || !key.private.PublicKey.Equal(leaf.PublicKey) {
			return t, errors.New("the certificate of the credentials is damaged, or another node's")
		}
		s.own = &tls.Certificate{Certificate: c.Certificate, PrivateKey: key.private, Leaf: leaf}
	}
	i.state.Store(s)
	return t, nil
}

// believe adds an authority of which the public key is known.
func (s *state) believe(id KeyID, ca *ecdsa.PublicKey) {
	if !slices.Contains(s.keys, id) {
		s.roots.AddCert(anchor(id, ca))
		s.keys = append(s.keys, id)
	}
}

// HasCertificate reports whether others can tell a client node by its certificate.
func (i *Identity) HasCertificate(now time.Time) bool {
	s := i.state.Load()
	return s.own != nil && (s.ring != nil || now.Before(s.own.Leaf.NotAfter))
}
