package keyring

import (
	"cmp"
	"crypto/cipher"
	"crypto/ed25519"
	"fmt"
	"slices"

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
	created   int64 // as in Key
	packets   cipher.AEAD
	ca        authority
	tokens    ed25519.PrivateKey
	approvals []byte
}

// ParseRing returns the ring of a key file. See [ParseFile].
func ParseRing(text string) (*Ring, error) {
	f, err := ParseFile(text)
	if err != nil {
		return nil, err
	}
	return f.Ring(), nil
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
			id:        k.ID(),
			created:   k.created,
			packets:   packets,
			ca:        newAuthority(k),
			tokens:    ed25519.NewKeyFromSeed(k.derive("token", ed25519.SeedSize)),
			approvals: k.derive("approval", 32),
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

// Names returns the IDs as text, newest first.
func (r *Ring) Names() (names []string) {
	for _, m := range r.keys {
		names = append(names, m.id.String())
	}
	return names
}

// Has reports whether the ring has the network key whose ID has the given text.
func (r *Ring) Has(name string) bool { return slices.Contains(r.Names(), name) }

// Without returns the names of the network keys that another ring lacks.
func (r *Ring) Without(other *Ring) []string { return slices.DeleteFunc(r.Names(), other.Has) }

// Union returns a ring with the network keys of r and of an earlier ring. Network keys from the same second keep their
// order in the earlier ring, and are older than the added ones.
func (r *Ring) Union(earlier *Ring) *Ring {
	added := slices.DeleteFunc(slices.Clone(r.keys), func(m ringKey) bool { return earlier.find(m.id) != nil })
	keys := append(added, earlier.keys...)
	slices.SortStableFunc(keys, func(a, b ringKey) int { return cmp.Compare(b.created, a.created) })
	return &Ring{keys}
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
