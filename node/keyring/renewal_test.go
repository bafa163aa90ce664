package keyring

import (
	"testing"
	"time"
)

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
