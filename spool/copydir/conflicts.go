package copydir

import (
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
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

// hasLost reports whether a loss concerns the recorded version. r may be zero.
func hasLost(r ledger.Record, l outbox.Loss) bool {
	return r.IsRead && r.Digest == ledger.Sum(l.SHA256[:])
}

// isPending reports whether the file may have changed, or has yet to be queued. r may be zero.
func isPending(r ledger.Record) bool {
	return r.State().IsWithFinder() || r.State() == ledger.Unqueued
}

// forgetLosses ends the losses of earlier versions once no later version is on its way, and the losses at inboxes that no
// longer get files.
func forgetLosses(l *ledger.Ledger, conflicts *outbox.Conflicts, copies *Copies) {
	held := copies.snapshot() // Copies.mu is acquired before the mutex of conflicts
	conflicts.Forget(func(loss outbox.Loss) bool {
		isTarget := l.MainFeed(loss.Queue) != nil || l.MainFeed(unassignedQueueOf(loss.Queue)) != nil
		key := ledger.Sum(loss.NameSHA256[:])
		r := l.Record(key)
		_, isHeld := held[key]
		isValid := isHeld || isPending(r) || hasLost(r, loss)
		return !isTarget || !isValid
	})
}

// winnerOver returns the sender against which the recorded version of a name has lost, or "".
func winnerOver(conflicts *outbox.Conflicts, name string, r ledger.Record) string {
	for _, loss := range conflicts.Losses(name) {
		if hasLost(r, loss) {
			return loss.Winner
		}
	}
	return ""
}
