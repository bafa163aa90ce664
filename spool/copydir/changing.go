package copydir

import (
	"maps"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A version may be skipped only where nothing is lost: the inbox replaces files, or the next version extends it. There, a
// version is withheld while an earlier version is queued, and during a pause of intake.Interval after that version was queued.

// maxChanging bounds changeHistory. Further files have no pause.
const maxChanging = 16384

var (
	reasonPaused        = intake.Reason{Code: "changing", Text: "keeps changing, so its latest version follows after a pause"}
	reasonBehindVersion = intake.Reason{Code: "behind-version", Text: "is waiting until an inbox has its previous version"}
)

// changes is the recent history of a file that has changed. A restart forgets it, which ends the pause.
type changes struct {
	previousSize   int64 // of the last version that was read, like previousDigest
	previousDigest ledger.Sum
	changedAt      time.Time
	interval       time.Duration // between the last two changes
	queuedAt       time.Time
	size           int64 // of the latest version
	isPaused       bool  // the file was still changing at queuedAt
}

// pauseEnd also ends the pause when the file has missed its next change.
func (h changes) pauseEnd() time.Time {
	if !h.isPaused {
		return time.Time{}
	}
	end := h.queuedAt.Add(intake.Interval(h.size))
	quiet := h.changedAt.Add(2 * h.interval)
	if quiet.Before(end) {
		return quiet
	}
	return end
}

// changeHistory has the files that have changed recently, by the keys of their records.
type changeHistory map[ledger.Sum]changes

// recordChange is called when a new version of the given size replaces old.
func (history changeHistory) recordChange(old ledger.Record, size int64) {
	h, isKnown := history[old.Key]
	if !old.Exists() || (!isKnown && len(history) >= maxChanging) {
		return
	}
	if old.IsRead {
		h.previousSize = old.Size
		h.previousDigest = old.Digest
	}
	h.interval = min(time.Since(h.changedAt), intake.MaxInterval)
	h.size = size
	h.changedAt = time.Now()
	history[old.Key] = h
}

// recordQueued begins the next pause of a file that has changed. Only the first target of a version counts.
func (history changeHistory) recordQueued(key ledger.Sum) {
	h, isKnown := history[key]
	if !isKnown || h.queuedAt.After(h.changedAt) {
		return
	}
	h.isPaused = time.Since(h.changedAt) < 2*h.interval
	h.queuedAt = time.Now()
	history[key] = h
}

// forgetQuiet drops the files that have stopped changing.
func (history changeHistory) forgetQuiet(records *ledger.Records) {
	maps.DeleteFunc(history, func(key ledger.Sum, h changes) bool {
		r := records.Get(key)
		return !r.Exists() || (time.Since(h.changedAt) > intake.MaxInterval && !r.IsUnqueued())
	})
}
