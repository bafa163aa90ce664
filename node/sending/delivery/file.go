package delivery

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// file is the in-memory state of one file in one queue. It does not survive a restart.
//
// While the schedule holds the file, the queue's mutex guards it. Otherwise it belongs to one
// goroutine, which sends, moves or removes it.
type file struct {
	item   outbox.Item
	digest *spool.Digest        // cached digest of a large file
	damage *outbox.CorruptError // why the file blocks its ordered queue; nil unless it is corrupt
	trial  *outbox.Trial        // nil unless the file is a dead letter that tests its obstacle

	attempts     int
	blamed       int               // failed attempts that the file itself may have caused
	mismatches   int               // digest mismatches that collectors reported
	code, reason string            // the last failure
	obstacle     string            // see link.Error.Obstacle; valid only with its code
	readErr      error             // the error of reading the file, if that was the last failure
	tried        []fsm.CollectorID // collectors that rejected the file in this round
	blocks       bool              // the last failure blocks an ordered queue until an operator acts
	resume       bool              // the collector may have a partial upload

	doubtSince   time.Time // when the file came into doubt; zero if it is not in doubt
	duplicate    bool      // another collector may have it already
	flagged      bool      // its last offer was flagged as a possible duplicate, here or by an earlier hop
	hasReceipt   bool      // the outbox had a stored receipt when the file was last opened
	wasUnread    bool      // the worker that issued the stored receipt has given the file back unread
	neverExpires bool      // the file is older than Config.MaxAge, but has had a receipt
	lookedUp     bool      // a lookup has asked for the file
	standIn      standInState
	patch        patchState

	pin      *pin // of its run, or nil
	isPinned bool // pin counts its upload
	isPlaced bool // an operator has moved it to this queue

	firstClaim spool.Position // of its last offer, like wins
	wins       bool

	job     job.Job               // has the counts of earlier workers
	outcome spool.ProcessingState // the final state of a retained file; otherwise empty
}

// newFile returns the state of a file, starting from the note that its last owner left.
// A file that an earlier run claimed is in doubt, because that run may have sent it.
func newFile(it outbox.Item, now time.Time) *file {
	f := &file{resume: it.FromEarlierRun}
	switch note := it.Note.(type) {
	case *file:
		*f = *note // several queues may hold the same note
	case outbox.Reason: // a retried dead letter
		f.duplicate = note.InDoubt
	default:
		if it.FromEarlierRun && !it.Fixed {
			f.doubtSince = now
		}
	}
	f.item = it
	f.duplicate = f.duplicate || it.Released
	f.trial = it.Trial()
	if f.trial != nil && f.digest == nil {
		f.digest = f.tested().knownDigest()
	}
	return f
}

// Size implements schedule.File.
func (f *file) Size() int64 { return f.item.Size }

// Position implements schedule.File.
func (f *file) Position() schedule.Position {
	if f.trial != nil { // a wait must not depend on the backlog
		return schedule.Position{Earlier: true}
	}
	return schedule.Position{Earlier: f.item.FromEarlierRun, Seq: f.item.ID.Seq}
}

// Suspect implements schedule.File.
func (f *file) Suspect() bool { return f.blamed >= 2 || f.blocks }

// Urgent implements schedule.File.
func (f *file) Urgent() bool { return f.item.Urgent }

// inDoubt reports whether the queue's collector may have published the file.
func (f *file) inDoubt() bool { return !f.doubtSince.IsZero() }

// enterDoubt records that the queue's collector may have published the file. A doubt keeps the time at which it began.
func (f *file) enterDoubt(now time.Time) {
	if !f.inDoubt() {
		f.doubtSince = now
	}
}

// isUnwritable reports whether the file's last failure was an obstacle in the inbox.
func (f *file) isUnwritable() bool { return f.code == link.CodeUnwritable }

// countsFailure reports whether a failure belongs in the totals. The obstacle of a trial was counted with its dead letter.
func (f *file) countsFailure(code string) bool {
	isRepeated := f.trial != nil && code == link.CodeUnwritable
	onlyWaits := code == link.CodeBehind || code == link.CodeAtLimit || code == link.CodeRunIncomplete
	return !onlyWaits && !isRepeated
}

// mobility says how a file can reach another collector of its cluster.
type mobility uint8

const (
	immobile  mobility = iota // no other collector may take the file
	byMove                    // the collector certainly has not published the file, so it may move to another queue
	byStandIn                 // the file is in doubt, so it stays in its queue and may be sent to a stand-in
)

func (f *file) mobility() mobility {
	switch {
	case f.item.Fixed, f.pin.binds():
		return immobile
	case f.inDoubt():
		return byStandIn
	}
	return byMove
}

// forNextQueue returns the state that follows the file to another queue.
func (f *file) forNextQueue() *file {
	return &file{
		attempts:   f.attempts,
		blamed:     f.blamed,
		mismatches: f.mismatches,
		code:       f.code,
		reason:     f.reason,
		damage:     f.damage,
		duplicate:  f.duplicate || f.inDoubt(),
		wasUnread:  f.wasUnread,
		job:        f.job,
	}
}

// movableAt returns when the file may go to another collector: at once if it is not in doubt,
// otherwise after failoverAfter. ok is false if it never may.
func (f *file) movableAt(failoverAfter time.Duration) (at time.Time, ok bool) {
	switch f.mobility() {
	case immobile:
		return at, false
	case byMove:
		return at, true
	}
	return later(f.standIn.retryAt, f.doubtSince.Add(failoverAfter)), failoverAfter != fsm.FailoverNever
}

// isDueForStandIn reports whether the file has been in doubt for failoverAfter, and is not in a backoff for stand-ins.
func (f *file) isDueForStandIn(failoverAfter time.Duration, now time.Time) bool {
	if f.mobility() != byStandIn {
		return false
	}
	at, ok := f.movableAt(failoverAfter)
	return ok && !now.Before(at)
}

// untried returns the collectors among ids that have not rejected the file in this round.
func (f *file) untried(ids []fsm.CollectorID) []fsm.CollectorID {
	return slices.DeleteFunc(slices.Clone(ids), func(id fsm.CollectorID) bool { return slices.Contains(f.tried, id) })
}

func itemsOf(files []*file) []outbox.Item {
	items := make([]outbox.Item, len(files))
	for i, f := range files {
		items[i] = f.item
	}
	return items
}
