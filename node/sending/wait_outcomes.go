package sending

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	reasonNoOutcomes = "none of its inboxes reports outcomes; give them the option processed or worker"
	// maxUnreporting limits the inboxes that a state names.
	maxUnreporting = 20
	// heldUpTime is how long isHeldUp must hold. It exceeds the pauses after which a copier checks its waiting files again.
	heldUpTime = 15 * time.Second
)

// outcomeWait extends a wait until the files are processed.
type outcomeWait struct {
	// isRequired says that a directory fails if it learns no outcomes. Otherwise only a directory that has jobs gets a
	// follower, so a plain delivery costs no queries.
	isRequired bool
	isNamed    bool // the request has named the directories
	followers  map[*role]*delivery.Follower
	movedAt    map[*role]time.Time // when isHeldUp was last false
}

func newOutcomeWait(isRequired, isNamed bool) *outcomeWait {
	return &outcomeWait{isRequired: isRequired, isNamed: isNamed, followers: map[*role]*delivery.Follower{}, movedAt: map[*role]time.Time{}}
}

// isActive reports whether the outcomes of any directory are awaited.
func (ow *outcomeWait) isActive() bool { return ow.isRequired || len(ow.followers) > 0 }

func (ow *outcomeWait) close() {
	for _, f := range ow.followers {
		f.Close()
	}
}

// describe is [waiter.describeOpen] with the outcomes. It checks them first, so that the later status shows each file that
// has become a dead letter or was dropped.
func (ow *outcomeWait) describe(w *waiter, v view, out *httpapi.WaitedDirectory) {
	r := v.role
	if ow.followers[r] == nil && !ow.isRequired {
		plain := *out
		if !hasJobs(w.describeOpen(v, &plain)) {
			*out = plain
			return
		}
	}
	if ow.followers[r] == nil {
		ow.followers[r] = r.uploader.Follow()
		ow.movedAt[r] = time.Now()
	}
	follower, d := ow.followers[r], w.drains[r]
	hasEnded, hasFailures := hasEnded(follower, d)
	s := w.describeOpen(v, out)
	hasEnded = hasEnded && d == w.drains[r]
	state := follower.State()
	out.Processing = waitedProcessing(state, w.render)

	isDelivered := out.Outcome == httpapi.WaitDelivered
	if out.Outcome == httpapi.WaitFailed { // an entry that cannot be sent has ended
		w.drains[r].skipFailed()
	}
	if !isHeldUp(s) {
		ow.movedAt[r] = time.Now()
	}
	switch {
	case isDelivered && w.drains[r].hasSkipped: // the skipped entries were repaired, so they are jobs again
		w.restartDrain(r)
		out.Outcome = httpapi.WaitPending
	case state.Reporting == delivery.ReportingNone:
		out.Processing.Unsupported = reasonNoOutcomes
	case hasFailures && r.outbox.Ordered() && !hasEnded:
		out.Outcome = httpapi.WaitFailed
		out.Reason = "a file has failed, and the outbox is ordered, so later files may wait behind it"
	case out.Outcome == httpapi.WaitFailed && isHalted(s):
	case out.Outcome == httpapi.WaitFailed && time.Since(ow.movedAt[r]) >= heldUpTime:
	case !hasEnded:
		out.Outcome = httpapi.WaitPending
		out.Reason = ""
	case isDelivered && hasFailures:
		out.Outcome = httpapi.WaitFailed
		out.Reason = "files have failed at their consumers"
	case isDelivered && state.Discarded > 0:
		out.Outcome = httpapi.WaitFailed
		out.Reason = fmt.Sprintf("files were discarded at their consumers (%d)", state.Discarded)
	case isDelivered && state.Reporting == delivery.ReportingUnknown:
		out.Outcome = httpapi.WaitPending
		out.Reason = "its inboxes have not said yet whether they report outcomes"
	}
}

// hasJobs reports whether an inbox has asked the outbox to retain a file. A receipt does that, so the status that follows
// a passed drain knows of all its jobs.
func hasJobs(s Status) bool { return s.Stats.Retained > 0 || s.Account.Jobs != httpapi.Jobs{} }

// judge fails the directories that lack the required outcomes, unless the wait only includes them by default and another
// directory has outcomes. They then count once they are delivered.
func (ow *outcomeWait) judge(dirs []httpapi.WaitedDirectory) {
	if !ow.isRequired {
		return
	}
	isUnsupported := func(d httpapi.WaitedDirectory) bool { return d.Processing != nil && d.Processing.Unsupported != "" }
	hasOthers := slices.ContainsFunc(dirs, func(d httpapi.WaitedDirectory) bool { return !isUnsupported(d) })
	for i, d := range dirs {
		if isUnsupported(d) && (ow.isNamed || !hasOthers) {
			dirs[i].Outcome = httpapi.WaitFailed
			dirs[i].Reason = d.Processing.Unsupported
		}
	}
}

// hasEnded is [delivery.Follower.HasEnded] for the barriers of a drain, which may be nil.
func hasEnded(follower *delivery.Follower, d *drain) (hasEnded, hasFailures bool) {
	if d == nil {
		return false, false
	}
	barriers := []*outbox.Barrier{d.queued}
	if d.copied != nil {
		barriers = append(barriers, d.copied.State().Barrier)
	}
	hasEnded = true
	for _, b := range barriers {
		if b == nil {
			return false, hasFailures
		}
		ended, failures := follower.HasEnded(b)
		hasEnded = hasEnded && ended
		hasFailures = hasFailures || failures
	}
	return hasEnded, hasFailures
}

// isHalted reports whether the files that are to go wait for an operator, so that a failed wait cannot end otherwise.
func isHalted(s Status) bool {
	return countBlocked(s.Queues) > 0 || (s.copied != nil && s.copied.IsEmpty)
}

// isHeldUp reports whether files have failed, no job is in progress, and any other file waits behind the failed ones: in an
// ordered outbox, as a marker, or for a buffer that is full of dead letters.
func isHeldUp(s Status) bool {
	isInProgress := s.Stats.Claimed > 0 || s.Retained.Files > s.Retained.Failed
	if isInProgress || s.Account.Failed+s.Stats.Dead == 0 {
		return false
	}
	entries := s.Stats.Stats
	if c := s.copied; c != nil {
		isFull := c.Hold == copydir.HeldByBuffer || c.Hold == copydir.HeldByDisk
		if c.Backlog.Files > 0 && !isFull {
			return false
		}
		entries = c.Stats
	}
	var unclaimed Account
	unclaimed.addEntries(entries)
	return unclaimed.ToGo <= entries.Waiting[intake.Behind].N
}

func waitedProcessing(state delivery.Following, render func(message.Text) string) *httpapi.WaitedProcessing {
	p := &httpapi.WaitedProcessing{}
	slices.SortFunc(state.Unreporting, func(a, b message.Text) int { return cmp.Compare(a.String(), b.String()) })
	for _, name := range state.Unreporting[:min(len(state.Unreporting), maxUnreporting)] {
		p.Unreporting = append(p.Unreporting, render(name))
	}
	if held := state.Held; held.Name != "" {
		p.Held = &httpapi.HeldFile{Name: held.Name, Inbox: render(held.Collector), HeldS: held.Age.Seconds(), Remedy: render(held.Remedy)}
	}
	if f := state.FirstFailure; f.Name != "" {
		reason := httpapi.DeadFile{Reason: f.Cause, Output: f.Output}.WithoutOutput().Reason
		reason = cmp.Or(reason, f.Code+"; to see the error text, start `each` or `work` there with --send-errors")
		p.FirstFailure = &httpapi.FailedAttempt{Name: f.Name, Inbox: render(f.Collector), Attempt: f.Attempts, Reason: reason, Output: f.Output}
	}
	return p
}
