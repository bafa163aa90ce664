package history

import (
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Claim identifies a file of an outbox in all its queues and at all stand-ins. A move gives a file a new Claim.
// It is comparable.
type Claim struct {
	id    spool.ID
	other string // an id that no outbox has issued
}

// ClaimOf returns the Claim of the file with the given id.
func ClaimOf(id string) Claim { return EntryOf(id, "").Claim }

// Entry identifies the entry of a file in one queue. It stays the same when the queue gives the file to a
// stand-in, whose events have another id and another queue. It is comparable.
type Entry struct {
	Claim
	destination string // the cluster if any of its collectors may take the file, and otherwise the queue
}

// EntryOf returns the Entry that an event with the given id and queue belongs to.
func EntryOf(id, queue string) Entry {
	parsed, err := spool.ParseID(id)
	if err != nil {
		return Entry{Claim{other: id}, queue}
	}
	claim, mayFailOver := outbox.ClaimOf(parsed)
	if mayFailOver {
		queue, _, _ = strings.Cut(queue, "@")
	}
	return Entry{Claim{id: claim}, queue}
}

// seqOf returns the end of an id, which all ids of an Entry have in common.
func seqOf(id string) string { return id[strings.LastIndexByte(id, '.')+1:] }
