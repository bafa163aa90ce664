package keyring

import (
	"encoding/binary"
	"errors"
	"testing"
	"time"
)

func TestThreatCachedTokenStillExpires(t *testing.T) {
	now := time.Now()
	ring := NewRing(fixedKey(1))
	i := NewMember(ring, Hosts{})
	text := ring.Sign(&Token{Scopes: []string{ScopeRead}, Made: now, Expires: now.Add(time.Hour)}, KeyID{})
	for range 2 {
		if token, err := i.CheckToken(text, now); err != nil || !token.May(ScopeRead) {
			t.Errorf("unexpected result: %+v, %v", token, err)
		}
	}
	if _, err := i.CheckToken(text, now.Add(time.Hour+clockLeeway-2*time.Second)); err != nil {
		t.Errorf("within the leeway for clocks: %v", err)
	}
	if _, err := i.CheckToken(text, now.Add(time.Hour+clockLeeway)); !errors.Is(err, ErrTokenExpired) {
		t.Errorf("after the expiry: %v", err)
	}
	if _, err := i.CheckToken(text+"A", now); !errors.Is(err, ErrToken) {
		t.Errorf("tampered token: %v", err)
	}
	i.Use(NewRing(fixedKey(2)))
	if _, err := i.CheckToken(text, now); !errors.Is(err, ErrTokenKey) {
		t.Errorf("after its key was removed: %v", err)
	}
}

func TestTokenCacheIsBounded(t *testing.T) {
	var c tokenCache
	for n := range uint64(maxCachedTokens + 10) {
		c.put(digestOf(string(binary.BigEndian.AppendUint64(nil, n))), Token{})
	}
	if len(c.by) > maxCachedTokens {
		t.Errorf("%d tokens are cached, want at most %d", len(c.by), maxCachedTokens)
	}
}

func BenchmarkCheckToken(b *testing.B) {
	now := time.Now()
	ring := NewRing(fixedKey(1))
	text := ring.Sign(&Token{Scopes: []string{ScopeRead}, Made: now, Expires: now.Add(time.Hour)}, KeyID{})
	i := NewMember(ring, Hosts{})
	for b.Loop() {
		if _, err := i.CheckToken(text, now); err != nil {
			b.Fatal(err)
		}
	}
}

func TestThreatShortTokenWorksOnlyWhileItsTokenDoes(t *testing.T) {
	now := time.Now()
	ring := NewRing(fixedKey(1))
	i := NewMember(ring, Hosts{})
	token := Token{Scopes: []string{ScopeRead}, Made: now, Expires: now.Add(time.Hour)}
	text := ring.Sign(&token, KeyID{})
	wantRejected := func(when, short string, at time.Time) {
		t.Helper()
		if _, err := i.CheckToken(short, at); !errors.Is(err, ErrShortToken) {
			t.Errorf("%s: got %v, want ErrShortToken", when, err)
		}
	}
	wantRejected("before the token was presented", ShortToken(text), now)
	_, _ = i.CheckToken(text, now)
	_, _ = i.CheckToken(text+"A", now)
	if got, err := i.CheckToken(ShortToken(text), now); err != nil || got.ID != token.ID { // revocation uses the id
		t.Errorf("got %+v, %v", got, err)
	}
	wantRejected("a tampered token", ShortToken(text+"A"), now)
	wantRejected("after the expiry", ShortToken(text), now.Add(time.Hour+clockLeeway))
	i.Use(NewRing(fixedKey(2)))
	wantRejected("after its network key was removed", ShortToken(text), now)
}

func TestTokenInEffect(t *testing.T) {
	now := time.Now()
	ring := NewRing(NewKey(now))
	first := Token{Holder: "shop", Scopes: []string{"send:a"}, Expires: now.Add(time.Hour)}
	configured := ring.Sign(&first, KeyID{})
	renewal := func(ring *Ring, change func(*Token)) string {
		next := first
		next.Expires = now.Add(2 * time.Hour)
		change(&next)
		return ring.SignAgain(next, KeyID{})
	}
	good := renewal(ring, func(*Token) {})
	for name, c := range map[string]struct {
		stored string
		wins   bool
	}{
		"a renewal":                     {good, true},
		"a shorter renewal":             {renewal(ring, func(t *Token) { t.Expires = now.Add(time.Minute) }), true},
		"an expired renewal":            {renewal(ring, func(t *Token) { t.Expires = now.Add(-time.Minute) }), false},
		"the renewal of another id":     {renewal(ring, func(t *Token) { t.ID = "0011223344556677" }), false},
		"another name":                  {renewal(ring, func(t *Token) { t.Holder = "depot" }), false},
		"a new network key":             {renewal(NewRing(NewKey(now)), func(*Token) {}), true},
		"expired, of a new network key": {renewal(NewRing(NewKey(now)), func(t *Token) { t.Expires = now.Add(-time.Minute) }), true},
		"a torn file":                   {good[:len(good)/2], false},
		"no file":                       {"", false},
	} {
		if wins := TokenInEffect(configured, c.stored, now) == c.stored; wins != c.wins {
			t.Errorf("%s wins: %v", name, wins)
		}
	}
}
