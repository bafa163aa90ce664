package keyring

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Errors of token verification. Their messages are safe to show to the client that sent the token.
var (
	// ErrToken is returned for a malformed or tampered token.
	ErrToken = message.Errorf("not a valid token; create one with %s", message.Run("token new").Mention())
	// ErrSeveralTokens is returned for the content of a token file to which another token was appended.
	ErrSeveralTokens = errors.New("the file has several tokens; keep only the new one, which begins with the last \"" + tokenStart + "\"")
	// ErrTokenKey is returned when the token was signed with an unknown or removed network key.
	ErrTokenKey = errors.New("the token belongs to another network, or the network key that signed it was removed")
	// ErrTokenExpired is returned for an expired token.
	ErrTokenExpired = errors.New("the token has expired")
	// ErrShortToken is returned for the short form of a token that is not in the cache or has expired.
	ErrShortToken = errors.New("the short form of the token is unknown; send the whole token")
)

// The scopes of a token. ScopeSend and ScopeCollect are followed by a cluster name, or by * for all
// clusters.
const (
	ScopeRead    = "read"
	ScopeAdmin   = "admin"
	ScopeWork    = fsm.ScopeWork
	ScopeSend    = "send:"
	ScopeCollect = "collect:"
)

// clockLeeway is the tolerated clock skew between the issuer and the verifier of a token.
const clockLeeway = 5 * time.Minute

// Token describes what its holder may do, and until when.
type Token struct {
	ID      string // 16 hex digits; identifies the token without revealing it
	Scopes  []string
	Made    time.Time
	Expires time.Time
	Holder  string // optional human-readable name of the holder

	// The following fields are set only in the token of a site. A site's tokens all have the same ID.

	Revision       uint64              // counts the changes of the site's rights since its invitation
	Renews         bool                // the site fetches its next token before this one expires
	Options        map[string][]string // the names of the options of the site's inboxes, by cluster
	Subdirectories bool                // the site's outboxes and inboxes include subdirectories

	SendOptions map[string]map[string]string // the settings of the site's outboxes, by cluster and name

	Key KeyID // the network key that signed the token
}

// May reports whether the token has scope, either exactly or through the cluster wildcard *.
func (t Token) May(scope string) bool {
	if slices.Contains(t.Scopes, scope) {
		return true
	}
	kind, _, hasCluster := strings.Cut(scope, ":")
	return hasCluster && slices.Contains(t.Scopes, kind+":*")
}

// IsForWorkers reports whether any number of workers share the token.
func (t Token) IsForWorkers() bool { return slices.Contains(t.Scopes, fsm.ScopeWork) }

// NameOf returns the name that the token proves for a client node, or "".
func (t Token) NameOf(node string) string {
	if t.IsForWorkers() && node != "" {
		return fsm.WorkerName(t.Holder, node)
	}
	return t.Holder
}

// payload holds the fields of a token's JWT. CA is the public key of the network's CA, with which the
// holder authenticates the network's nodes.
type payload struct {
	Scope string `json:"scope"` // separated by spaces, as in RFC 8693
	CA    string `json:"ca"`
	jwt.RegisteredClaims

	Revision       uint64              `json:"rev,omitempty"`
	Renews         bool                `json:"renews,omitempty"`
	Options        map[string][]string `json:"options,omitempty"`
	Subdirectories bool                `json:"subdirs,omitempty"`

	SendOptions map[string]map[string]string `json:"send_options,omitempty"`
}

// Sign sets the ID and Key of t, and returns it as a signed JWT. It uses the network key with the given ID,
// or the newest network key if the ring has no such ID.
func (r *Ring) Sign(t *Token, with KeyID) string {
	t.Key = r.signer(with).id
	t.ID = newTokenID(t.Key)
	return r.SignAgain(*t, with)
}

// SignAgain is like Sign, but keeps the token's ID.
func (r *Ring) SignAgain(t Token, with KeyID) string {
	m := r.signer(with)
	unsigned := jwt.NewWithClaims(jwt.SigningMethodEdDSA, payload{
		Scope:          strings.Join(t.Scopes, " "),
		CA:             base64.RawURLEncoding.EncodeToString(publicBytes(&m.ca.key.PublicKey)),
		Revision:       t.Revision,
		Renews:         t.Renews,
		Options:        t.Options,
		Subdirectories: t.Subdirectories,
		SendOptions:    t.SendOptions,
		RegisteredClaims: jwt.RegisteredClaims{
			ID:        t.ID,
			Subject:   t.Holder,
			IssuedAt:  jwt.NewNumericDate(t.Made),
			ExpiresAt: jwt.NewNumericDate(t.Expires),
		},
	})
	unsigned.Header["kid"] = m.id.String()
	text, err := unsigned.SignedString(m.tokens)
	if err != nil {
		panic("keyring: " + err.Error()) // only for a signing key of the wrong type
	}
	return text
}

// signer returns the network key with the given ID, or else the newest.
func (r *Ring) signer(id KeyID) *ringKey {
	return cmp.Or(r.find(id), &r.keys[0])
}

// tokenKeys holds the public keys that verify tokens, by the JWT "kid" header.
type tokenKeys map[string]ed25519.PublicKey

func (r *Ring) tokenKeys() tokenKeys {
	keys := make(tokenKeys)
	for _, m := range r.keys {
		keys[m.id.String()] = m.tokens.Public().(ed25519.PublicKey)
	}
	return keys
}

// check verifies a token at the time now. It returns ErrToken, ErrTokenKey or ErrTokenExpired.
func (keys tokenKeys) check(text string, now time.Time) (Token, error) {
	var p payload
	var signer KeyID
	_, err := jwt.NewParser(
		jwt.WithValidMethods([]string{jwt.SigningMethodEdDSA.Alg()}), jwt.WithExpirationRequired(), jwt.WithStrictDecoding(),
		jwt.WithLeeway(clockLeeway), jwt.WithTimeFunc(func() time.Time { return now }),
	).ParseWithClaims(text, &p, func(t *jwt.Token) (any, error) {
		id, _ := t.Header["kid"].(string)
		if key, ok := keys[id]; ok {
			signer, _ = parseKeyID(id) // the name of a known network key is valid
			return key, nil
		}
		return nil, ErrTokenKey
	})
	switch {
	case errors.Is(err, ErrTokenKey):
		return Token{}, ErrTokenKey
	case errors.Is(err, jwt.ErrTokenExpired):
		return Token{}, fmt.Errorf("%w: it was valid until %s, and the clock of the node that checked it shows %s; create a new token, or correct the clock", ErrTokenExpired,
			p.ExpiresAt.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case err != nil || p.ID == "":
		return Token{}, ErrToken
	}
	return p.token(signer), nil
}

func (p payload) token(signer KeyID) Token {
	t := Token{
		ID:          p.ID,
		Scopes:      strings.Fields(p.Scope),
		Expires:     p.ExpiresAt.UTC(),
		Holder:      p.Subject,
		Key:         signer,
		SendOptions: p.SendOptions,
	}
	t.Revision = p.Revision
	t.Renews = p.Renews
	t.Options = p.Options
	t.Subdirectories = p.Subdirectories
	if p.IssuedAt != nil {
		t.Made = p.IssuedAt.UTC()
	}
	return t
}

// tokenStart is the beginning of every token: {"alg" in base64.
const tokenStart = "eyJhbGci"

// readToken parses the caller's own token without verifying it. It also returns the ID of the
// network key and the public key of the network's CA.
func readToken(text string) (Token, KeyID, *ecdsa.PublicKey, error) {
	if strings.Count(text, ".") > 2 && strings.Count(text, tokenStart) > 1 {
		return Token{}, KeyID{}, nil, ErrSeveralTokens
	}
	var p payload
	parsed, _, err := jwt.NewParser().ParseUnverified(text, &p)
	if err != nil || p.ExpiresAt == nil {
		return Token{}, KeyID{}, nil, ErrToken
	}
	name, _ := parsed.Header["kid"].(string)
	id, err := parseKeyID(name)
	if err != nil {
		return Token{}, KeyID{}, nil, ErrToken
	}
	raw, err := base64.RawURLEncoding.DecodeString(p.CA)
	if err != nil {
		return Token{}, KeyID{}, nil, ErrToken
	}
	public, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), raw)
	if err != nil {
		return Token{}, KeyID{}, nil, ErrToken
	}
	return p.token(id), id, public, nil
}

// maxCachedTokens is the capacity of the token cache. A network uses fewer tokens at a time.
const maxCachedTokens = 10_000

// tokenCache caches verified tokens by the hash of their text, because verifying a signature
// costs as much as a small request. Invalid tokens are not cached, so an attacker cannot fill the
// cache. The zero value is an empty cache. It is safe for concurrent use.
type tokenCache struct {
	mu sync.RWMutex
	by map[tokenDigest]Token
}

func (c *tokenCache) get(sum tokenDigest) (Token, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	t, known := c.by[sum]
	return t, known
}

func (c *tokenCache) put(sum tokenDigest, t Token) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.by == nil || len(c.by) >= maxCachedTokens {
		c.by = make(map[tokenDigest]Token)
	}
	c.by[sum] = t
}

// tokenDigest identifies the text of a token. It is as secret as the token.
type tokenDigest [16]byte

// digestOf returns a token's digest. The prefix makes it differ from a checksum of the token file,
// which deployment tools may log.
func digestOf(text string) tokenDigest {
	sum := sha256.Sum256([]byte("bucket-relay/1 short token " + text))
	return tokenDigest(sum[:])
}

// shortPrefix marks the short form of a token. No JWT starts with it.
const shortPrefix = "~"

// ShortToken returns a form of a token that has 23 bytes instead of about 400. A node accepts it
// while it has the token in its cache. It is as secret as the token.
func ShortToken(text string) string {
	sum := digestOf(text)
	return shortPrefix + base64.RawURLEncoding.EncodeToString(sum[:])
}

func parseShortToken(text string) (sum tokenDigest, ok bool) {
	encoded, ok := strings.CutPrefix(text, shortPrefix)
	if !ok {
		return sum, false
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
	if err != nil || len(raw) != len(sum) {
		return sum, false
	}
	return tokenDigest(raw), true
}

// ErrNotRenewal is returned for a token that cannot take the place of a site's current token.
var ErrNotRenewal = errors.New("the new token has another id or name than the current token")

// CheckRenewal returns ErrToken or ErrNotRenewal unless next is a renewal of current. A member can thus change a
// site's rights and its network key, but not its name.
func CheckRenewal(current, next string) error {
	old, _, _, err := readToken(current)
	if err != nil {
		return err
	}
	t, _, _, err := readToken(next)
	if err != nil {
		return err
	}
	if t.ID != old.ID || t.Holder != old.Holder {
		return ErrNotRenewal
	}
	return nil
}

// TokenInEffect chooses between the token that an operator has configured and the last one from a member. The
// renewed token wins unless it is not a renewal of the configured token, or has expired and does so earlier.
// A site never returns to the network key that it has left, because that network key may be stolen.
func TokenInEffect(configured, renewed string, now time.Time) string {
	if CheckRenewal(configured, renewed) != nil {
		return configured
	}
	first, _, _, _ := readToken(configured) // CheckRenewal has read both
	if t, _, _, _ := readToken(renewed); t.Key == first.Key && now.After(t.Expires) && first.Expires.After(t.Expires) {
		return configured
	}
	return renewed
}
