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
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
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
	requiresOutcomes := req.Processed != nil && *req.Processed
	switch verifies := req.Verify || req.Repair; {
	case verifies && requiresOutcomes:
		return httpapi.Problemf(httpapi.ErrInvalid, "processed cannot be combined with verify or repair, because a consumer removes the files")
	case verifies:
		if err := o.checkVerifiable(req, spools); err != nil {
			return err
		}
		wait.verifier = o.newVerifier(r, req.Repair)
		defer wait.verifier.close()
	case requiresOutcomes, req.Processed == nil:
		wait.outcomes = newOutcomeWait(requiresOutcomes, len(req.Directories) > 0)
		defer wait.outcomes.close()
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
	outcomes *outcomeWait // nil if only the delivery counts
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
	if w.verifier != nil || (w.outcomes != nil && w.outcomes.isActive()) { // a failure must not end the work on another directory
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
	out.Account = *s.Account
	out.LeftOut = s.account.renderedReasons(w.render) // another directory may end the wait before this scan
	if !drained.isScanned || d.state() != drained {   // a mount that returns restarts the drain
		return s
	}
	if drained.isPassed {
		out.LeftOut = s.account.appendPendingLoss(out.LeftOut)
	}
	out.LeftOut = d.keepLeftOut(out.LeftOut)
	if drained.isPassed {
		out.Lacking = w.lacking(v.role, guessed, out.LeftOut)
	}
	switch {
	case drained.lost > 0:
		out.Outcome = httpapi.WaitFailed
		out.Reason = fmt.Sprintf("files were deleted, renamed or dropped before they were delivered (%d)", drained.lost)
	case s.copied != nil && s.copied.IsEmpty:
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
