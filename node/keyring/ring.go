package keyring

import (
	"cmp"
	"crypto/cipher"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/chacha20poly1305"
)

// Ring holds the network keys of one file. It is immutable and safe for concurrent use.
//
// The newest network key signs the members' certificates, and all of them are trusted. To rotate, add the new
// network key to each node in turn, and remove the old one when all nodes have both.
type Ring struct{ keys []ringKey } // the newest first

// ringKey holds the values derived from one network key.
type ringKey struct {
	id        KeyID
	packets   cipher.AEAD
	ca        authority
	tokens    ed25519.PrivateKey
	approvals []byte
}

// ParseRing parses a file with one network key per line. It ignores empty lines and lines that
// begin with #. Errors include the line number but never the line's contents.
func ParseRing(text string) (*Ring, error) {
	var keys []Key
	number := 0
	for line := range strings.Lines(text) {
		number++
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		k, err := ParseKey(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		if !slices.Contains(keys, k) {
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 {
		return nil, ErrNoKey
	}
	slices.Reverse(keys) // of two network keys from the same second, the later line is the newer
	return NewRing(keys...), nil
}

// NewRing returns a ring of the given network keys. There must be at least one.
func NewRing(keys ...Key) *Ring {
	r := &Ring{}
	newestFirst := func(a, b Key) int { return cmp.Compare(b.created, a.created) }
	for _, k := range slices.SortedStableFunc(slices.Values(keys), newestFirst) {
		packets, err := chacha20poly1305.NewX(k.derive("gossip", chacha20poly1305.KeySize))
		if err != nil {
			panic("keyring: " + err.Error()) // only for an encryption key of the wrong length
		}
		r.keys = append(r.keys, ringKey{
			id: k.ID(), packets: packets, ca: newAuthority(k),
			tokens: ed25519.NewKeyFromSeed(k.derive("token", ed25519.SeedSize)), approvals: k.derive("approval", 32),
		})
	}
	return r
}

// IDs returns the IDs of the network keys, newest first.
func (r *Ring) IDs() []KeyID {
	ids := make([]KeyID, len(r.keys))
	for i, m := range r.keys {
		ids[i] = m.id
	}
	return ids
}

// String returns the public IDs, so that logs and errors cannot reveal the secrets by accident.
func (r *Ring) String() string { return fmt.Sprint(r.IDs()) }

// GoString is String, for %#v.
func (r *Ring) GoString() string { return r.String() }

// find returns the network key with the given ID, or nil.
func (r *Ring) find(id KeyID) *ringKey {
	for i := range r.keys {
		if r.keys[i].id == id {
			return &r.keys[i]
		}
	}
	return nil
}
