package copydir

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// RestlessTime is how long a file may be open or keep changing before it is reported.
const RestlessTime = 10 * time.Minute

// Status is a snapshot of a Copier. showStatus publishes it after a step, and showProgress updates its counts during a step.
type Status struct {
	// Stats describes the files that are not ready or cannot be sent.
	intake.Stats
	// Err is why no file is copied. It is a SourceError, or an error of the outbox's disk.
	Err     error
	Backlog Backlog
	Account Account
	// Losses has the files of Account.Lost, which Stats omits.
	Losses []outbox.LossCount
	// PendingLoss is one of the losses that Losses omits, because the file has changed or is on its way again. It may be zero.
	PendingLoss outbox.Loss
	// Recorded counts the files that have been sent or skipped, or are in the backlog. It includes deleted files.
	Recorded int
	// Unsent counts the recorded files that could not be copied in their turn, because they were deleted or unreadable, for example.
	Unsent int
	// Full has the targets whose buffer is full, and Unlisted the targets with a backlog that the routes lack.
	Full, Unlisted []string
	// Hold says why files wait for the targets in Full. Of several causes, it is the cause that most needs an operator.
	Hold Hold
	// Unaccepting has the targets that cause the reason Unaccepted. Unasked has the targets whose files wait for SetAcceptance.
	Unaccepting, Unasked []string
	// Uncompared has the targets that cannot be asked which files they had before. The files wait in the backlog.
	Uncompared map[string]Failure
	// Restless counts the files that have been open or changing for RestlessTime.
	Restless intake.Count
	// Missed counts the files that were deleted before they could be copied, within the last day.
	Missed intake.Count
	// Dropped has the backlogs that were dropped within the last day.
	Dropped []Dropped
	// Unmounted has the subdirectories whose mount is missing.
	Unmounted []string
	// IsEmpty reports that all files have vanished from the directory, and that this needs attention: some were not
	// copied yet, or the path now leads to another file system.
	IsEmpty bool
	// IsUpToDate reports that no pass or event is pending.
	IsUpToDate bool
}

// IsBufferFull reports whether files wait for a buffer, and not for the disk.
func (s Status) IsBufferFull() bool { return s.Hold == HeldByWorkers || s.Hold == HeldByBuffer }

// view is what a step shows to other goroutines. Its maps and slices do not change.
type view struct {
	Status
	finder   *intake.Finder  // may be nil
	records  *ledger.Records // nil if finder is
	head     uint64          // of the ledger
	last     passResult
	withheld map[intake.Reason]intake.Count
	torn     map[string]time.Time
	staging  string // the file that the running step copies; may be ""
}

// Dropped describes the backlog of a target that has left for good.
type Dropped = ledger.Dropped

// showStatus replaces the view.
func (c *Copier) showStatus(err error) {
	v := view{Status: Status{Err: err, Backlog: c.backlog.Backlog, Missed: c.missed.count}, torn: maps.Clone(c.torn)}
	if c.ledger != nil {
		v.Recorded = c.ledger.Records().Len()
		v.head = c.ledger.Head()
		v.Unsent = c.ledger.Records().Unsent()
		v.Dropped = c.ledger.Dropped()
		v.Full = c.buffers.fullTargets()
		v.Hold = c.buffers.gravestHold()
		v.withheld = c.withheld.count(c.lastRelease.reasons)
		v.Uncompared = c.inquiries.failures()
		v.Unasked, v.Unlisted = c.feeds.stalledTargets()
		if v.Backlog.Files <= 0 {
			v.Unlisted = nil
		}
	}
	if c.dir != nil {
		v.Unmounted = c.dir.mounts.missing
		v.finder = c.dir.finder
		v.records = c.dir.records
		v.last = c.dir.last
		v.IsEmpty = c.dir.isEmpty && (v.Backlog.Files > 0 || !c.dir.isAtOrigin)
		v.IsUpToDate = c.dir.finder.IsUpToDate()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.view = v
}

// showProgress updates the counts during a step, which lasts as long as its reads.
func (c *Copier) showProgress() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.view.finder = c.dir.finder
	c.view.records = c.dir.records
	c.view.Backlog = c.backlog.Backlog
	c.view.Recorded = c.ledger.Records().Len()
	c.view.staging = ""
}

func (c *Copier) showStaging(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.view.staging = name
}

func (c *Copier) currentView() view {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := c.view
	v.IsUpToDate = v.IsUpToDate && !c.asked.forceScan
	return v
}

// Status never waits for a disk.
func (c *Copier) Status() Status {
	v := c.currentView()
	v.Dropped = slices.DeleteFunc(slices.Clone(v.Dropped), Dropped.IsExpired)
	if v.finder == nil {
		return v.Status
	}
	v.Stats = v.finder.Stats()
	v.Backlog = c.currentView().Backlog // read in the order in which files move, to miss none
	maps.Copy(v.Waiting, v.withheld)
	v.records.View(func() {
		v.Account, v.Losses, v.PendingLoss = c.cfg.Copies.account(v.records, c.cfg.Outbox.Conflicts())
	})
	v.Unaccepting = v.records.UnacceptingTargets()
	for why, count := range map[intake.Reason]intake.Count{
		Unaccepted:      {N: v.Account.Unaccepted.Files, Sample: v.last.unaccepted},
		reasonOwnResult: {N: v.Account.OwnResults.Files, Sample: v.last.ownResult},
		reasonSkipped:   {N: v.Account.Skipped.Files, Sample: v.last.skipped},
		reasonDiscarded: {N: v.Account.Discarded.Files, Sample: v.last.discarded},
	} {
		if count.N > 0 {
			v.LeftOut[why] = count
		}
	}
	busy := v.finder.Busy(RestlessTime)
	maps.Copy(busy, v.torn)
	for name, since := range busy {
		if time.Since(since) < RestlessTime {
			continue
		}
		v.Restless.N++
		if v.Restless.N == 1 || name < v.Restless.Sample {
			v.Restless.Sample = name
			v.Restless.Oldest = since
		}
	}
	return v.Status
}

// CodeDiscarded is the code of a file whose copy has left the outbox without a receipt.
const CodeDiscarded intake.Code = "discarded"

// CodeOwnResult is the code of a file that is not sent to a pool, because it is a result of that pool.
const CodeOwnResult intake.Code = "result"

// The reasons that Waiting adds to the reasons of package intake.
var (
	reasonBacklog    = intake.Reason{Kind: intake.Intended, Text: "is in the backlog of the copied directory, behind the queued files"}
	reasonSkipped    = intake.Reason{Kind: intake.Intended, Code: "skipped", Text: "existed when the directory was set up, and was skipped"}
	reasonDiscarded  = intake.Reason{Kind: intake.Intended, Code: CodeDiscarded, Text: "was removed from a queue or from the dead letters, or cancelled; `resend --unfinished` sends it"}
	reasonOwnResult  = intake.Reason{Kind: intake.Intended, Code: CodeOwnResult, Text: "is a result, and is not sent back to the pool that has made it"}
	reasonUnwritable = intake.Reason{Kind: intake.Intended, Text: "waits for a directory that an inbox cannot write to; it follows the dead letters of that directory after the repair"}
	reasonMissed     = intake.Reason{Code: "missed", Text: "was deleted before it could be copied", Remedy: "restore the file"}
)

// Waiting returns why the matching files are not queued, for up to limit files.
func (c *Copier) Waiting(ctx context.Context, matches func(name string) bool, limit int) (map[string]intake.Reason, error) {
	found := map[string]intake.Reason{}
	if finder := c.currentView().finder; finder != nil {
		found = finder.Reasons(matches, limit)
	}
	err := c.call(ctx, func() error {
		return c.ledger.EachCurrent(ctx, 0, func(e ledger.Entry, r ledger.Record) error {
			switch {
			case len(found) >= limit || !matches(e.Name) || found[e.Name].Text != "":
			case c.ledger.Withheld()[e.Name] != nil:
				found[e.Name] = c.withheld.reasonOf(e.Name, c.lastRelease.reasons)
			case c.pipeline.reads.isCopying(e):
				found[e.Name] = intake.Reading
			case r.IsMissed:
				found[e.Name] = reasonMissed
			case c.feeds.isDue(e, r):
				found[e.Name] = reasonBacklog
			case r.IsOwed() && c.unwritable.blocksAll(r.Owed(), e.Name):
				found[e.Name] = reasonUnwritable
			case r.IsDiscarded():
				found[e.Name] = reasonDiscarded
			case !r.Unaccepted().IsEmpty():
				found[e.Name] = Unaccepted
			case !r.ResultOf().IsEmpty():
				found[e.Name] = reasonOwnResult
			case r.IsSkipped:
				found[e.Name] = reasonSkipped
			case !c.cfg.Copies.isQueued(r.Key):
				if winner := winnerOver(c.cfg.Outbox.Conflicts(), e.Name, r); winner != "" {
					found[e.Name] = ConflictReason(winner)
				}
			}
			return nil
		})
	})
	if name := c.currentView().staging; err != nil && name != "" && matches(name) { // a large file has outlasted the call
		found[name] = intake.Reading
	}
	return found, err
}

// IsRecorded reports whether the present version of a file has a record. It never waits for a disk.
func (c *Copier) IsRecorded(name string) bool {
	records := c.currentView().records
	return records != nil && records.LookUp(name).State().IsCurrent()
}

// Holders returns the targets that were sent the good version of a damaged file. It never waits for a disk.
func (c *Copier) Holders(name string) []string {
	records := c.currentView().records
	if records == nil {
		return nil
	}
	return records.LookUp(name).Damage().Holders.List()
}
