package keyring

import (
	"crypto/sha256"
	"sync"
)

// maxCachedTokens is the capacity of the token cache. A network uses fewer tokens at a time.
const maxCachedTokens = 10_000

// tokenCache caches verified tokens by the hash of their text, because verifying a signature
// costs as much as a small request. Invalid tokens are not cached, so an attacker cannot fill the
// cache. The zero value is an empty cache. It is safe for concurrent use.
type tokenCache struct {
	mu sync.RWMutex
	by map[[sha256.Size]byte]Token
}

func (c *tokenCache) get(sum [sha256.Size]byte) (Token, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	t, known := c.by[sum]
	return t, known
}

func (c *tokenCache) put(sum [sha256.Size]byte, t Token) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.by == nil || len(c.by) >= maxCachedTokens {
		c.by = make(map[[sha256.Size]byte]Token)
	}
	c.by[sum] = t
}
