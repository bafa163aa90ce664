package expect

import (
	"hash/maphash"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// arrival is what a rule needs to know about one record of a delivery.
type arrival struct {
	at    time.Time // by the member's clock
	taken time.Time // when the sender's outbox claimed the file, by the sender's clock; at if no outbox has sent it
	// earliest is the earliest time at which the same file can have arrived: when it was written or claimed. It
	// equals at if the record cannot be a repeat.
	earliest time.Time
	modified time.Time // zero if it is unknown
	flagged  bool      // as a possible duplicate
	// confirms is set if a restarted sender has only asked for the receipt of a file that may have arrived days ago.
	confirms bool

	// Two records describe the same file if they have the same claim or the same version.
	claim   fingerprint // also of a refill, of a copy at a stand-in, and of the copies for all collectors
	version fingerprint // also of a resent or moved copy, which has a new id
	content fingerprint // is the same for a new file with the same name and bytes
}

// fingerprint is a hash that is valid within one process.
type fingerprint uint64

var fingerprintSeed = maphash.MakeSeed()

func fingerprintOf[T comparable](content fingerprint, detail T) fingerprint {
	return fingerprint(maphash.Comparable(fingerprintSeed, struct {
		content fingerprint
		detail  T
	}{content, detail}))
}

func arrivalOf(d httpapi.Delivery) arrival {
	a := arrival{at: d.Time, taken: d.Time, flagged: d.PossibleDuplicate, confirms: d.Repeated}
	isFromOutbox := false
	if id, err := spool.ParseID(d.ID); err == nil {
		if at, ok := outbox.ClaimTime(id); ok {
			a.taken = at
			isFromOutbox = true
		}
	}
	a.content = fingerprintOf(0, [...]string{d.Cluster, d.Sender, d.Name, d.SHA256})
	a.claim = fingerprintOf(a.content, history.ClaimOf(d.ID))
	a.earliest = earlier(a.at, a.taken)
	a.version = a.claim
	if d.Modified != nil {
		a.modified = *d.Modified
		a.version = fingerprintOf(a.content, d.Modified.Unix())
	}
	if d.Modified != nil && (isFromOutbox || a.flagged) { // other senders repeat a file only with the flag
		a.earliest = earlier(a.earliest, a.modified)
	}
	return a
}

// dated returns the arrival with the time for which it counts. A confirmation counts for the file's claim.
func (a arrival) dated() arrival {
	if a.confirms {
		a.at = earlier(a.at, a.taken)
	}
	return a
}

// arrivals summarizes files of one sender. Adding an arrival again does not change it.
type arrivals struct {
	latest time.Time // only for a rule with every
	// The remaining fields describe a window.
	before bool // a file arrived after the previous window had opened, and before this window
	onTime bool // a file was picked up and arrived during the window
	early  bool // a file was picked up between the two windows, and arrived during this window
	late   bool // a file arrived after the window
}

// with returns the summary that includes the first arrival of a file.
func (t *ruleTracker) with(s arrivals, a arrival) arrivals {
	switch {
	case t.Every > 0:
		s.latest = later(s.latest, a.at)
	case s.onTime || s.late || a.at.Before(t.previous.Opens): // nothing else matters then
	case a.at.Before(t.window.Opens):
		s.before = true
	case !a.taken.Before(t.window.Opens):
		s.onTime = true
	case !a.at.Before(t.window.Closes):
		s.late = true
	case !a.taken.Before(t.previous.Closes):
		s.early = true
	}
	return s
}

// isSatisfied reports whether a sender has no overdue file. noPrevious is set if the sender cannot be shown
// to have missed the previous window.
//
// A file that arrives after the window is late. It ends the problem, but does not count for the next window,
// even if it arrives there: either it was picked up before its own window closed, or it was picked up between
// the windows while a file was overdue.
func (t *ruleTracker) isSatisfied(s arrivals, start time.Time, noPrevious bool) bool {
	if t.Every > 0 {
		return !s.latest.Before(start)
	}
	earlyFileCounts := s.early && (s.before || noPrevious)
	return s.onTime || s.late || earlyFileCounts
}
