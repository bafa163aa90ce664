package inbox

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"strings"
	"sync"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// An outbox id belongs to the sender that first used it, so that no other sender can settle or replace its files. The
// binding is to the sender's name, which survives the renewal and the replacement of its credentials. The stored node id
// recognizes a renamed site.
//
// Any other sender gets an alias. Rejecting that sender instead would stop copied outboxes, and would let a site lock
// another site out by using its id first. A file that is repeated under an alias keeps its file id.
//
// Bindings never expire, so only an upload or a stored tally creates one. A crash before the next transaction loses a
// new binding.

// bucketOwners is created with its first entry.
var bucketOwners = []byte("owners")

// The names of owners whose credentials have no name. No site's name begins with an underscore.
const (
	memberOwner = "_member" // a holder of the network key can act as any member
	tokenOwner  = "_token"  // nothing links a token without a name to its successor
)

// ownerNameOf returns the name that a sender has as an owner, or "" if it has no credentials.
func ownerNameOf(from spool.Sender) string {
	switch from.Proof {
	case spool.ProofMember:
		return memberOwner
	case spool.ProofToken:
		return cmp.Or(strings.ToLower(from.Name), tokenOwner)
	}
	return ""
}

// aliasPrefix begins every alias. No sender can own such an id, so no sender can reach another's alias.
const aliasPrefix = "\xa1\x1a\x50\x00"

// aliasWarningPause is the minimum interval between warnings about aliases.
const aliasWarningPause = time.Hour

// owner is the sender that an outbox id is bound to.
type owner struct {
	name string // in lower case
	node string // the id of its last client node, which recognizes a renamed site; may be empty
}

// aliasOf returns the id that replaces an outbox id for a sender that does not own it.
func aliasOf(id spool.SpoolID, name string) spool.SpoolID {
	sum := sha256.Sum256(append(id[:], name...))
	copy(sum[:], aliasPrefix)
	return spool.SpoolID(sum[:len(id)])
}

func isAlias(id spool.SpoolID) bool { return string(id[:len(aliasPrefix)]) == aliasPrefix }

// owners holds the bindings of outbox ids. It is safe for concurrent use after load.
type owners struct {
	mu      sync.Mutex
	byID    map[spool.SpoolID]owner
	pending map[spool.SpoolID]owner // not committed yet
	warned  time.Time
}

// resolve returns the name that may use an id without an alias, or "" if no name may.
func (o *owners) resolve(id spool.SpoolID, sender owner, bind bool) string {
	if isAlias(id) {
		return ""
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	current, isBound := o.byID[id]
	isRenamed := sender.node != "" && sender.node == current.node
	if isBound && sender.name != current.name && !isRenamed {
		return current.name
	}
	sender.node = cmp.Or(sender.node, current.node)
	if bind && sender != current {
		o.byID[id] = sender
		o.pending[id] = sender
	}
	return sender.name
}

func (o *owners) isWarningDue(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now.Sub(o.warned) < aliasWarningPause {
		return false
	}
	o.warned = now
	return true
}

// uncommitted returns the bindings for the next transaction.
func (o *owners) uncommitted() map[spool.SpoolID]owner {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.pending) == 0 {
		return nil
	}
	return maps.Clone(o.pending)
}

func (o *owners) recordCommit(committed map[spool.SpoolID]owner) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.pending, func(id spool.SpoolID, one owner) bool { return committed[id] == one })
}

// load reads the bindings of a ledger. It skips a damaged binding, whose id the next sender then binds.
func (o *owners) load(l *ledger) error {
	o.pending = map[spool.SpoolID]owner{}
	return l.db.View(func(tx *bbolt.Tx) error {
		o.byID = readOwners(tx)
		return nil
	})
}

func readOwners(tx *bbolt.Tx) map[spool.SpoolID]owner {
	all := map[spool.SpoolID]owner{}
	bucket := tx.Bucket(bucketOwners)
	if bucket == nil {
		return all
	}
	c := bucket.Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		if len(k) != len(spool.SpoolID{}) || len(v) <= crcBytes {
			continue
		}
		name, node, _ := strings.Cut(string(v[1:len(v)-crcBytes]), "\x00")
		if id, one := spool.SpoolID(k), (owner{name, node}); bytes.Equal(one.encode(id), v) {
			all[id] = one
		}
	}
	return all
}

func storeOwners(tx *bbolt.Tx, all map[spool.SpoolID]owner) error {
	for id, one := range all {
		if err := putInOptionalBucket(tx, bucketOwners, id[:], one.encode(id)); err != nil {
			return fmt.Errorf("store the owner of outbox %s: %w", id, err)
		}
	}
	return nil
}

func (o owner) encode(id spool.SpoolID) []byte {
	b := append([]byte{rowVersion}, o.name+"\x00"+o.node...)
	return binary.BigEndian.AppendUint32(b, crc32.Update(crc32.Checksum(id[:], crcTable), crcTable, b))
}
