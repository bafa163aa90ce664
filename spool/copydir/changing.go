package copydir

import (
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// A version may be skipped only where nothing is lost: the inbox replaces files, or the next version extends it. There, a
// version is withheld while an earlier version is queued, and during a pause that grows while the file keeps changing.

// maxChanging bounds Copier.changing. Further files have no pause.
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

// recordChange is called when a new version replaces old.
func (c *Copier) recordChange(old record) {
	h, isKnown := c.changing[old.Key]
	if old.Version == 0 || (!isKnown && len(c.changing) >= maxChanging) {
		return
	}
	if old.IsRead {
		h.previousSize, h.previousDigest = old.Size, old.Digest
	}
	h.interval = min(time.Since(h.changedAt), retry.Changing.Limit())
	h.changedAt = time.Now()
	c.changing[old.Key] = h
}

// recordQueued begins the next pause of a file that has changed. Only the first target of a version counts.
func (c *Copier) recordQueued(key sum) {
	h, isKnown := c.changing[key]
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
	c.changing[key] = h
}

// forgetQuietFiles drops the history of the files that have stopped changing.
func (c *Copier) forgetQuietFiles() {
	maps.DeleteFunc(c.changing, func(key sum, h changes) bool {
		r := c.ledger.records.get(key)
		return r == nil || (time.Since(h.changedAt) > retry.Changing.Limit() && !r.isUnqueued())
	})
}

// replaces reports whether a target is an inbox that replaces files. Until it responds, the log decides.
func (c *Copier) replaces(target string) bool {
	f := c.ledger.feeds[feedID{target, laneNormal}]
	return f != nil && f.Inbox != "" && !f.KeepsVersions
}

// pausedTargets returns the targets from which a version is withheld, because the next version may replace it.
func (b *batch) pausedTargets(e entry, r record, read content, targets []string) []string {
	if len(b.ledger.withheld[e.Name]) > 0 { // recovery would discard a staged file that has replaced a withheld copy
		return targets
	}
	h, hasChanged := b.changing[r.Key]
	if !hasChanged || e.Lane == laneRepeat {
		return nil
	}
	if mustWait := time.Now().Before(h.pauseEnd()) || b.cfg.Copies.isQueued(r.Key); !mustWait {
		return nil
	}
	if isExtension := h.previousSize > 0 && read.prefix == h.previousDigest; isExtension {
		return targets
	}
	return slices.DeleteFunc(slices.Clone(targets), func(target string) bool { return !b.replaces(target) })
}

// supersede decides about the withheld versions of a file that has been staged for some targets. Where the new version
// does not make up for an earlier version, the earlier version is queued first.
func (b *batch) supersede(earlier []withheld, read content, targets []string) {
	for _, w := range earlier {
		isContained := w.Digest == read.prefix || w.Digest == read.digest
		unaffected := without(w.To.list(), targets)
		needing := slices.DeleteFunc(without(w.To.list(), unaffected), func(target string) bool { return isContained || b.replaces(target) })
		remaining := slices.Concat(unaffected, needing)
		for _, target := range without(w.To.list(), remaining) {
			b.usage[target].remove(w.Size)
		}
		b.setWithheld(w, remaining)
		delete(b.overtaken, w.File)
		switch {
		case len(remaining) == 0:
			b.obsolete = append(b.obsolete, w.File)
		case len(needing) > 0:
			w.To = targetSet{}.with(remaining)
			b.overtaken[w.File] = w
		}
	}
}
