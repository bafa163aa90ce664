package sending

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// waitHeartbeat is the longest time between two states of a wait, so that the client can notice a node that hangs.
const waitHeartbeat = time.Second

// minWaitPause is the first pause between two checks of a wait.
const minWaitPause = 10 * time.Millisecond

// serveWait streams the state of some directories until their present files are delivered or left out, or one has failed.
func (o *Outboxes) serveWait(w http.ResponseWriter, r *admin.Request) error {
	var req httpapi.Wait
	if err := r.Decode(&req); err != nil {
		return err
	}
	spools, err := o.selectSpools(req.Directories)
	if err != nil {
		return err
	}
	wait := o.newWaiter(r, spools)
	if req.Processed {
		if req.Verify || req.Repair {
			return httpapi.Problemf(httpapi.ErrInvalid, "processed cannot be combined with verify or repair, because a consumer removes the files")
		}
		wait.outcomes = newOutcomeWait(req)
		defer wait.outcomes.close()
	}
	if req.Verify || req.Repair {
		if err := o.checkVerifiable(req, spools); err != nil {
			return err
		}
		wait.verifier = o.newVerifier(r, req.Repair)
		defer wait.verifier.close()
	}
	defer wait.close()
	w.Header().Set("Content-Type", "application/x-ndjson")
	var written time.Time
	pollWait(r.Context(), func() bool {
		state := wait.poll()
		if state.Done || time.Since(written) >= waitHeartbeat {
			written = time.Now()
			// If the client disconnects, the request's context ends.
			_ = json.NewEncoder(w).Encode(state)
			_ = http.NewResponseController(w).Flush()
		}
		return state.Done || o.life.Err() != nil
	})
	return nil
}

// pollWait returns when done is true or ctx ends. Its pause grows with the time that has passed, so that a short wait
// ends promptly.
func pollWait(ctx context.Context, done func() bool) {
	for began := time.Now(); !done() && ctx.Err() == nil; {
		await.Sleep(ctx, min(minWaitPause+time.Since(began)/32, progressInterval))
	}
}

// selectSpools returns the paths of the outboxes with the given names or directories, or of all outboxes.
func (o *Outboxes) selectSpools(wanted []string) (spools []string, _ error) {
	known := map[string][]string{}
	var dirs []string
	for _, v := range o.dirs.views() {
		if v.isFinished() {
			continue
		}
		for _, name := range []string{v.cfg.Name, v.source(), v.configuredPath} {
			known[name] = append(known[name], v.configuredPath)
		}
		dirs = append(dirs, v.source())
		if len(wanted) == 0 {
			spools = append(spools, v.configuredPath)
		}
	}
	if len(dirs) == 0 {
		return nil, httpapi.Problemf(httpapi.ErrInvalid, "the node has no outbox and no copied directory; wait on the machine that sends the files")
	}
	for _, name := range wanted {
		if name == "" || known[name] == nil {
			return nil, httpapi.Problemf(httpapi.ErrInvalid, "%q is neither an outbox nor a copied directory; the node has %s", name, strings.Join(dirs, ", "))
		}
		spools = append(spools, known[name]...)
	}
	return spools, nil
}

// isFinished reports whether a directory is no longer in use, and has no files that stay in it.
func (v *view) isFinished() bool {
	if v.state == stateClosed || v.state == stateOrphaned {
		return !v.hasLeftovers() || v.left.isMoving
	}
	return v.state == stateWaiting && v.isDrained
}

// source returns the directory in which the producer puts its files.
func (v *view) source() string { return cmp.Or(v.cfg.Copy, v.record.Copy, v.configuredPath) }

// waiter is the state of one wait. An outbox that is opened again gets a new drain.
type waiter struct {
	o        *Outboxes
	spools   []string
	drains   map[*role]*drain
	rechecks map[*role]*recheck
	retries  map[*role]func() bool // the running calls of delivery.Uploader.RetryUnwritable
	render   func(message.Text) string
	verifier *verifier    // nil in a plain wait
	outcomes *outcomeWait // nil unless the files must be processed
}

func (o *Outboxes) newWaiter(r *admin.Request, spools []string) *waiter {
	wait := &waiter{o: o, spools: spools, drains: map[*role]*drain{}, rechecks: map[*role]*recheck{}, retries: map[*role]func() bool{}}
	wait.render = func(t message.Text) string {
		text, _ := r.Renderer().Sentence(t.String(), message.Detail{Reason: t})
		return text
	}
	return wait
}

func (w *waiter) close() {
	for _, d := range w.drains {
		d.close()
	}
}

func (w *waiter) poll() httpapi.Waited {
	var state httpapi.Waited
	isSeen := map[string]bool{}
	for _, v := range w.o.dirs.views() {
		if slices.Contains(w.spools, v.configuredPath) && !v.isFinished() {
			isSeen[v.configuredPath] = true
			state.Directories = append(state.Directories, w.describe(v))
		}
	}
	for _, path := range w.spools {
		if !isSeen[path] {
			state.Directories = append(state.Directories, httpapi.WaitedDirectory{
				Path:    path,
				Outcome: httpapi.WaitFailed,
				Reason:  "it has left the configuration",
			})
		}
	}
	if w.outcomes != nil {
		w.outcomes.judge(state.Directories)
	}
	state.Done = state.Outcome() != httpapi.WaitPending
	if w.verifier != nil || w.outcomes != nil { // a failure must not end the work on another directory
		state.Done = !slices.ContainsFunc(state.Directories, func(d httpapi.WaitedDirectory) bool { return d.Outcome == httpapi.WaitPending })
	}
	return state
}

func (w *waiter) describe(v view) httpapi.WaitedDirectory {
	out := httpapi.WaitedDirectory{Name: v.cfg.Name, Path: v.source(), Copied: v.source() != v.configuredPath, Outcome: httpapi.WaitPending}
	out.Account.Counting = true
	switch {
	case v.role != nil && v.role.copying != nil && w.verifier != nil:
		w.describeVerified(v, &out)
	case v.role != nil && w.outcomes != nil:
		w.outcomes.describe(w, v, &out)
	case v.role != nil:
		w.describeOpen(v, &out)
	case v.state == stateWaiting:
		out.Reason = v.waitingCondition().Reason
	case v.state != statePending:
		out.Name = v.closedStatus(w.o.node).Name
		out.Outcome = httpapi.WaitFailed
		out.Reason = "it has files, but has left the configuration"
	}
	return out
}

// followRetry gives a role its drain, and reports whether the trials of its unwritable directories have ended. The drain
// then begins again, because it must cover the dead letters that they have released.
func (w *waiter) followRetry(r *role) (isRetried bool) {
	if w.drains[r] == nil {
		w.retries[r] = r.uploader.RetryUnwritable()
	}
	isDone, isRunning := w.retries[r]
	if !isRunning {
		return true
	}
	isRetried = isDone()
	if isRetried {
		delete(w.retries, r)
	}
	if d := w.drains[r]; d != nil {
		if hasFailed := d.state().lost > 0; hasFailed || !isRetried {
			return isRetried
		}
	}
	w.restartDrain(r)
	return isRetried
}

// restartDrain follows the files that a role has now.
func (w *waiter) restartDrain(r *role) {
	if d := w.drains[r]; d != nil {
		d.close()
	}
	w.drains[r] = r.beginDrain()
	w.rechecks[r] = &recheck{copying: r.copying}
}

// describeOpen judges a drain by a later status, which shows the dead letters among its files. It returns that status.
func (w *waiter) describeOpen(v view, out *httpapi.WaitedDirectory) Status {
	isRetried := w.followRetry(v.role)
	if d := w.drains[v.role]; d.isOvertaken() && d.state().lost == 0 {
		w.restartDrain(v.role)
	}
	d := w.drains[v.role]
	check := w.rechecks[v.role]
	isRechecked := check.advance(d.state())
	out.Unasked = check.unasked(sync.OnceValue(v.role.uploader.Status), w.render)
	drained := d.state()
	guessed := d.guessed()
	s := w.o.statusOf(v)
	out.Name = s.Name
	out.Account = s.Account.Account
	out.LeftOut = s.Account.RenderedReasons(w.render) // another directory may end the wait before this scan
	if !drained.isScanned || d.state() != drained {   // a mount that returns restarts the drain
		return s
	}
	if drained.isPassed {
		out.LeftOut = s.Account.appendPendingLoss(out.LeftOut)
	}
	out.LeftOut = d.keepLeftOut(out.LeftOut)
	if drained.isPassed {
		out.Lacking = w.lacking(v.role, guessed, out.LeftOut)
	}
	switch {
	case drained.lost > 0:
		out.Outcome = httpapi.WaitFailed
		out.Reason = fmt.Sprintf("files were deleted, renamed or dropped before they were delivered (%d)", drained.lost)
	case s.Copy != nil && s.Copy.IsEmpty:
		out.Outcome = httpapi.WaitFailed
		out.Reason = "it has become empty"
	case d.isOvertaken(): // the next poll restarts the drain
	case !isRetried:
		out.Reason = "it is trying a file for a directory that an inbox could not write to"
	case !isRechecked && !check.isOverdue():
	case s.Account.Failed+s.Stats.Dead > 0:
		out.Outcome = httpapi.WaitFailed
	case drained.isPassed && isRechecked && !s.mayHideFiles:
		out.Outcome = httpapi.WaitDelivered
	}
	return s
}

const (
	reasonNoOutcomes = "none of its inboxes reports outcomes; give them the option processed or worker"
	reasonMaxAge     = "an outbox with max_age learns no outcomes"
	// maxUnreporting limits the inboxes that a state names.
	maxUnreporting = 20
	// heldUpTime is how long isHeldUp must hold. It exceeds the pauses after which a copier checks its waiting files again.
	heldUpTime = 15 * time.Second
)

// outcomeWait extends a wait until the files are processed.
type outcomeWait struct {
	// isNamed says that the request has named the directories, so each needs an inbox that reports outcomes.
	isNamed   bool
	followers map[*role]*delivery.Follower
	movedAt   map[*role]time.Time // when isHeldUp was last false
}

func newOutcomeWait(req httpapi.Wait) *outcomeWait {
	return &outcomeWait{isNamed: len(req.Directories) > 0, followers: map[*role]*delivery.Follower{}, movedAt: map[*role]time.Time{}}
}

func (ow *outcomeWait) close() {
	for _, f := range ow.followers {
		f.Close()
	}
}

// describe is [waiter.describeOpen] with the outcomes. It checks them first, so that the later status shows each file that
// has become a dead letter or was dropped.
func (ow *outcomeWait) describe(w *waiter, v view, out *httpapi.WaitedDirectory) {
	r := v.role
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
		if r.cfg.MaxAge > 0 {
			out.Processing.Unsupported = reasonMaxAge
		}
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

// judge fails the directories whose inboxes report no outcomes, unless the wait only includes them by default and another
// directory has outcomes. They then count once they are delivered.
func (ow *outcomeWait) judge(dirs []httpapi.WaitedDirectory) {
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
	return countBlocked(s.Queues) > 0 || (s.Copy != nil && s.Copy.IsEmpty)
}

// isHeldUp reports whether files have failed, no job is in progress, and any other file waits behind the failed ones: in an
// ordered outbox, as a marker, or for a buffer that is full of dead letters.
func isHeldUp(s Status) bool {
	hasJobs := s.Stats.Claimed > 0 || s.Retained.Files > s.Retained.Failed
	if hasJobs || s.Account.Failed+s.Stats.Dead == 0 {
		return false
	}
	entries := s.Stats.Stats
	if c := s.Copy; c != nil {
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
