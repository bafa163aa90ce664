package fleet

import (
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// RecordTransfer records that a site has sent a file to this member or received one from it. A zero time is
// ignored, and so is a node that is not a listed site.
func (t *Tracker) RecordTransfer(node string, sent, received time.Time) {
	t.book.RecordTransfer(node, sent, received)
}

// RecordTransfer is like [Tracker.RecordTransfer]. It keeps whole seconds, so that a stream of files changes
// a record only once a second.
func (b *Book) RecordTransfer(node string, sent, received time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.entries[node]; e != nil {
		b.mergeTransfersLocked(e, httpapi.SiteRecord{
			LastSent:     sent.UTC().Truncate(time.Second),
			LastReceived: received.UTC().Truncate(time.Second),
		})
	}
}

// mergeTransfersLocked keeps the latest times. They are independent of the contact, because a site may poll
// one member and exchange files with another.
func (b *Book) mergeTransfersLocked(e *entry, records ...httpapi.SiteRecord) {
	for _, r := range records {
		if !e.Removed && r.LastSent.After(e.LastSent) {
			e.LastSent = r.LastSent
			b.recordChangeLocked(e)
		}
		if !e.Removed && r.LastReceived.After(e.LastReceived) {
			e.LastReceived = r.LastReceived
			b.recordChangeLocked(e)
		}
	}
}

// inheritTransfers counts the transfers of a replaced device for its successor.
func (e *entry) inheritTransfers(replaced entry) {
	if replaced.LastSent.After(e.LastSent) {
		e.LastSent = replaced.LastSent
	}
	if replaced.LastReceived.After(e.LastReceived) {
		e.LastReceived = replaced.LastReceived
	}
}

// timeOrNil returns nil for the zero time.
func timeOrNil(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}
