package copydir

import (
	"maps"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// A version may be skipped only where nothing is lost: the inbox replaces files, or the next version extends it. There, a
// version is withheld while an earlier version is queued, and during a pause that grows while the file keeps changing.

// maxChanging bounds changeHistory. Further files have no pause.
const maxChanging = 16384

var (
	reasonPaused        = intake.Reason{Code: "changing", Text: "keeps changing, so its latest version follows after a pause"}
	reasonBehindVersion = intake.Reason{Code: "behind-version", Text: "is waiting until an inbox has its previous version"}
)

// changes is the recent history of a file that has changed. A restart forgets it, which ends the pause.
type changes struct {
	previousSize   int64 // of the last version that was read, like previousDigest
	previousDigest sum
	changedAt      time.Time
	interval       time.Duration // between the last two changes
	queuedAt       time.Time
	pause          time.Duration
	pauses         int // since the file began to change
}

// pauseEnd also ends the pause when the file has missed its next change.
func (h changes) pauseEnd() time.Time {
	end, quiet := h.queuedAt.Add(h.pause), h.changedAt.Add(2*h.interval)
	if quiet.Before(end) {
		return quiet
	}
	return end
}

// changeHistory has the files that have changed recently, by the keys of their records.
type changeHistory map[sum]changes

// recordChange is called when a new version replaces old.
func (history changeHistory) recordChange(old record) {
	h, isKnown := history[old.Key]
	if old.Version == 0 || (!isKnown && len(history) >= maxChanging) {
		return
	}
	if old.IsRead {
		h.previousSize, h.previousDigest = old.Size, old.Digest
	}
	h.interval = min(time.Since(h.changedAt), retry.Changing.Limit())
	h.changedAt = time.Now()
	history[old.Key] = h
}

// recordQueued begins the next pause of a file that has changed. Only the first target of a version counts.
func (history changeHistory) recordQueued(key sum) {
	h, isKnown := history[key]
	if !isKnown || h.queuedAt.After(h.changedAt) {
		return
	}
	if hasStopped := time.Since(h.changedAt) >= 2*h.interval; hasStopped {
		h.pauses, h.pause = 0, 0
	} else {
		h.pauses++
		h.pause = retry.Changing.Delay(h.pauses, nil)
	}
	h.queuedAt = time.Now()
	history[key] = h
}

// forgetQuiet drops the files that have stopped changing.
func (history changeHistory) forgetQuiet(records *recordSet) {
	maps.DeleteFunc(history, func(key sum, h changes) bool {
		r := records.get(key)
		return r == nil || (time.Since(h.changedAt) > retry.Changing.Limit() && !r.isUnqueued())
	})
}
