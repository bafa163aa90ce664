package keyring

import (
	"crypto/sha256"
	"encoding/base64"
	"strings"
	"sync"
)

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
