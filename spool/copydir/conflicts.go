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

// forgetLosses ends the losses of earlier versions, and the losses at inboxes that no longer get files.
func (l *ledger) forgetLosses(conflicts *outbox.Conflicts) {
	conflicts.Forget(func(loss outbox.Loss) bool {
		isTarget := l.mainFeed(loss.Queue) != nil || l.mainFeed(poolOf(loss.Queue)) != nil
		return !isTarget || !l.records.get(sum(loss.NameSHA256[:])).hasLost(loss)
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
