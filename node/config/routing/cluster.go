package routing

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// ModeOf returns m, or fsm.ModeAll if m is empty.
func ModeOf(m fsm.Mode) fsm.Mode { return cmp.Or(m, fsm.ModeAll) }

// IsAll reports whether every collector of a cluster gets a copy of each file. An unknown mode is
// treated as all, because that cannot lose files.
func IsAll(m fsm.Mode) bool { return m != fsm.ModeOne && m != fsm.ModeKey }

// KeyOf returns the routing key of a file name: the first group of the cluster's routing key
// expression, or the whole match if the expression has no group. If there is no expression or no
// match, it returns the name.
func KeyOf(cl fsm.Cluster, name string) string {
	if cl.Key == nil {
		return name
	}
	m := cl.Key.FindStringSubmatch(name)
	switch {
	case m == nil:
		return name
	case len(m) > 1:
		return m[1]
	}
	return m[0]
}

// Prefer returns a function that orders collectors for a routing key by rendezvous hashing (Thaler
// and Ravishankar, 1998). The collector with the highest hash of routing key and id comes first.
// All senders therefore agree on the order, and removing a collector moves only that collector's
// routing keys.
func Prefer(key string) func(a, b fsm.CollectorID) int {
	return func(a, b fsm.CollectorID) int { return cmp.Compare(Score(b, key), Score(a, key)) }
}

// Score returns a collector's rendezvous hash for a routing key. The highest score wins.
func Score(id fsm.CollectorID, key string) uint64 {
	sum := sha256.Sum256([]byte(string(id) + "\x00" + key))
	return binary.BigEndian.Uint64(sum[:8])
}
