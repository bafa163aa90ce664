package copydir

import (
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// The outbox stores which copies have lost against the version of another outbox; see [outbox.Conflicts]. Such a loss
// counts for as long as the file has the content that has lost.

// CodeConflict is the code of every [ConflictReason].
const CodeConflict intake.Code = "conflict"

// ConflictReason returns the reason of a file that has lost against the version of a sender.
func ConflictReason(winner string) intake.Reason {
	return intake.Reason{Kind: intake.Intended, Code: CodeConflict, Text: "was not stored, because an inbox kept " + spool.VersionOf(winner)}
}

// hasLost reports whether a loss concerns the recorded version. r may be nil.
func (r *record) hasLost(l outbox.Loss) bool {
	return r != nil && r.IsRead && r.Digest == sum(l.SHA256[:])
}

// isPending reports whether the file may have changed, or has yet to be queued. r may be nil.
func (r *record) isPending() bool {
	if r == nil {
		return false
	}
	return r.is(isWithFinder) || (r.is(isCurrent) && r.isUnqueued())
}

// forgetLosses ends the losses of earlier versions once no later version is on its way, and the losses at inboxes that no
// longer get files.
func (l *ledger) forgetLosses(conflicts *outbox.Conflicts, copies *Copies) {
	held := copies.snapshot() // Copies.mu is acquired before the mutex of conflicts
	conflicts.Forget(func(loss outbox.Loss) bool {
		isTarget := l.mainFeed(loss.Queue) != nil || l.mainFeed(poolOf(loss.Queue)) != nil
		key := sum(loss.NameSHA256[:])
		r := l.records.get(key)
		_, isHeld := held[key]
		isValid := isHeld || r.isPending() || r.hasLost(loss)
		return !isTarget || !isValid
	})
}

// winnerOver returns the sender against which the recorded version of a name has lost, or "".
func winnerOver(conflicts *outbox.Conflicts, name string, r record) string {
	for _, loss := range conflicts.Losses(name) {
		if r.hasLost(loss) {
			return loss.Winner
		}
	}
	return ""
}
