package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// checkVerifiable rejects a verification that names an outbox, or that covers no copied directory.
func (o *Outboxes) checkVerifiable(req httpapi.Wait, spools []string) error {
	const cause = "an outbox keeps no files to compare; only a copied directory can be verified or repaired"
	var hasCopied bool
	for _, v := range o.dirs.views() {
		if !slices.Contains(spools, v.configuredPath) || v.isFinished() {
			continue
		}
		isCopied := v.source() != v.configuredPath
		if !isCopied && len(req.Directories) > 0 {
			return httpapi.Problemf(httpapi.ErrInvalid, "%s is an outbox, and %s", v.source(), cause)
		}
		hasCopied = hasCopied || isCopied
	}
	if !hasCopied {
		return httpapi.Problemf(httpapi.ErrInvalid, "the node has only outboxes, and %s", cause)
	}
	return nil
}

// verifier extends a wait with a verification of each copied directory.
type verifier struct {
	o       *Outboxes
	request *admin.Request
	repairs bool
	byRole  map[*role]*verification // an outbox that is opened again starts over
}

func (o *Outboxes) newVerifier(r *admin.Request, repairs bool) *verifier {
	return &verifier{o: o, request: r, repairs: repairs, byRole: map[*role]*verification{}}
}

func (vf *verifier) close() {
	for _, running := range vf.byRole {
		running.files.Close()
	}
}

// describeVerified is describeOpen for a copied directory that is verified. The comparison begins when the wait has an
// outcome, or a few seconds after its scan, so that a pending file delays no repair.
func (w *waiter) describeVerified(v view, out *httpapi.WaitedDirectory) {
	running := w.verifier.of(v.role)
	hasEnded := running.hasEnded.Load() // first, so that the status includes the repairs
	w.describeOpen(v, out)
	running.setWaited(*out)
	isDue := out.Outcome != httpapi.WaitPending || w.rechecks[v.role].isOverdue()
	if isDue && !running.hasBegun {
		w.verifier.start(v, running)
	}
	switch {
	case hasEnded:
		running.describeResult(out)
	case running.hasBegun:
		out.Verification = running.progress()
		out.Outcome = httpapi.WaitPending
	}
}

func (vf *verifier) of(r *role) *verification {
	if vf.byRole[r] == nil {
		asker := takeover{node: vf.o.node, query: r.links.TakeOver}
		vf.byRole[r] = &verification{
			files: r.copying.NewVerification(asker.askWithRetries, vf.repairs),
			node:  vf.o.node,
			stage: httpapi.VerificationComparing,
		}
	}
	return vf.byRole[r]
}

// start runs a verification until it ends, the request ends or the copier stops. Nothing waits for it, because its
// directory may hang.
func (vf *verifier) start(v view, running *verification) {
	ctx, cancel := context.WithCancelCause(vf.request.Context())
	running.hasBegun = true
	diskguard.Background(func() {
		defer cancel(nil)
		defer running.hasEnded.Store(true)
		running.err = running.run(ctx)
		for _, result := range running.files.Results() {
			if result.Resent > 0 {
				vf.request.ChangeLog().Info("copied files resent by a repair", "dir", v.source(), "queue", result.Target, "files", result.Resent)
			}
		}
	})
	go func() {
		select {
		case <-v.role.copying.done:
			cancel(errors.New("a reload or a stop has closed it"))
		case <-ctx.Done():
		}
	}()
}

func verifiedInboxes(results []copydir.Verified, names httpapi.CollectorNames) (all []httpapi.VerifiedInbox) {
	for _, r := range results {
		_, id, _ := outbox.CutQueueName(r.Target)
		in := httpapi.VerifiedInbox{
			Queue:       r.Target,
			Name:        names.OfQueue(r.Target),
			Node:        names.Node(id),
			Files:       r.Files,
			Identical:   r.Identical,
			Resent:      r.Resent,
			Replaces:    r.Replaces,
			Different:   map[string]int{},
			Pending:     r.Pending,
			BySender:    r.BySender,
			Differences: differencesOf(r.Differences),
			Repairs:     differencesOf(r.Repairs),
		}
		for match, n := range r.Different {
			in.Different[differenceKind(match)] = n
		}
		if r.Err != nil {
			in.Error = r.Err.Error()
		}
		all = append(all, in)
	}
	return all
}

func differencesOf(found []copydir.Difference) (all []httpapi.Difference) {
	for _, d := range found {
		all = append(all, httpapi.Difference{Kind: differenceKind(d.Match), Path: d.Name})
	}
	return all
}

func differenceKind(match spool.Match) string {
	if match == spool.MatchNone {
		return "missing"
	}
	return string(match)
}

// askWithRetries implements copydir.AskFunc. It retries briefly, so that one broken connection ends no long verification.
func (t takeover) askWithRetries(ctx context.Context, target string, q spool.Takeover) (spool.Matches, error) {
	matches, err := t.askToVerify(ctx, target, q)
	var backoff retry.Backoff
	for failed := time.Now(); err != nil && time.Since(failed) < uncomparedTime; {
		if errors.Is(err, spool.ErrUnverifiable) || ctx.Err() != nil {
			break
		}
		await.Sleep(ctx, backoff.Next(retry.Control))
		matches, err = t.askToVerify(ctx, target, q)
	}
	return matches, err
}

// verification is the verification of one directory. It runs on its own goroutine, beside the plain wait for that directory.
type verification struct {
	files    *copydir.Verification
	node     *Config
	hasBegun bool // the waiter owns it
	hasEnded atomic.Bool

	mu      sync.Mutex              // guards the next three fields
	waited  httpapi.WaitedDirectory // the latest state of the plain wait
	stage   httpapi.VerificationStage
	inboxes []httpapi.VerifiedInbox // as of the last round

	// The goroutine owns these fields until hasEnded is set.
	hasPostponed bool
	uncompared   int
	omission     error                    // the first entry that could not be compared
	failure      *httpapi.WaitedDirectory // the failed wait, if the results depend on files that it has not awaited
	err          error
}

func (v *verification) run(ctx context.Context) error {
	// 1. Compare and repair the files that are not on their way. The wait may last much longer.
	isEarly := v.lastWaited().Outcome != httpapi.WaitDelivered
	err := v.compareAndRepair(ctx)
	if err != nil && !isEarly {
		return err
	}

	// 2. Wait for the other files. An inbox or a mount may return meanwhile.
	waited := v.awaitOutcome(ctx)
	hasGaps := isEarly && (err != nil || v.files.HasGaps())
	if hasGaps && waited.Outcome == httpapi.WaitDelivered {
		v.files.Restart()
		v.omission = nil
	} else if err != nil {
		return err
	}

	// 3. Compare and repair the files that have arrived.
	if err := v.compareAndRepair(ctx); err != nil {
		return err
	}

	// 4. The remaining files are newer than the wait, unless it has failed.
	if waited.Outcome != httpapi.WaitDelivered && (hasGaps || v.hasPostponed) {
		v.failure = &waited
	}
	if err := v.unlessOmission(v.files.Finish(ctx)); err != nil {
		return err
	}
	v.showResults()
	v.uncompared, err = v.files.CountUncompared(ctx)
	return cmp.Or(context.Cause(ctx), err, v.omission)
}

// compareAndRepair runs rounds until one finds nothing to repair. That happens, because no file is resent twice.
func (v *verification) compareAndRepair(ctx context.Context) error {
	for {
		v.setStage(httpapi.VerificationComparing)
		var err error
		v.hasPostponed, err = v.files.Compare(ctx)
		if err := v.unlessOmission(err); err != nil {
			return err
		}
		err = v.files.Repair(ctx)
		v.showResults()
		if err != nil || !v.files.HasRepairs() {
			return err
		}
		if err := v.awaitRepairs(ctx); err != nil {
			return err
		}
	}
}

// unlessOmission keeps the error of a single entry for the end, and returns any other error.
func (v *verification) unlessOmission(err error) error {
	if _, isOmission := errors.AsType[copydir.OmissionError](err); !isOmission {
		return err
	}
	v.omission = cmp.Or(v.omission, err)
	return nil
}

func (v *verification) awaitRepairs(ctx context.Context) (err error) {
	v.setStage(httpapi.VerificationSending)
	pollWait(ctx, func() bool {
		var isRepairing bool
		isRepairing, err = v.files.IsRepairing(ctx, v.lastWaited().Outcome == httpapi.WaitFailed)
		return !isRepairing || err != nil
	})
	return cmp.Or(context.Cause(ctx), err)
}

// awaitOutcome returns the state of the plain wait when it is no longer pending, or ctx has ended.
func (v *verification) awaitOutcome(ctx context.Context) (waited httpapi.WaitedDirectory) {
	v.setStage(httpapi.VerificationSending)
	pollWait(ctx, func() bool {
		waited = v.lastWaited()
		return waited.Outcome != httpapi.WaitPending
	})
	return waited
}

func (v *verification) setWaited(waited httpapi.WaitedDirectory) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.waited = waited
}

func (v *verification) lastWaited() httpapi.WaitedDirectory {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.waited
}

func (v *verification) setStage(stage httpapi.VerificationStage) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.stage = stage
}

// showResults lets a client that gives up report what was compared and repaired so far.
func (v *verification) showResults() {
	inboxes := verifiedInboxes(v.files.Results(), v.node.Catalog().CollectorNames)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.inboxes = inboxes
}

func (v *verification) progress() *httpapi.Verification {
	compared := v.files.Progress()
	v.mu.Lock()
	defer v.mu.Unlock()
	return &httpapi.Verification{Stage: v.stage, ComparedFiles: compared.Files, ComparedBytes: compared.Bytes, Inboxes: v.inboxes}
}

// describeResult adds the result of a verification that has ended to the state of the plain wait.
func (v *verification) describeResult(out *httpapi.WaitedDirectory) {
	out.Verification = v.progress()
	out.Verification.Stage = httpapi.VerificationDone
	out.Verification.Uncompared = v.uncompared
	if v.failure != nil {
		out.Outcome = httpapi.WaitFailed
		out.Reason = v.failure.Reason
	}
	reason := verificationFailure(out.Verification.Inboxes)
	if v.err != nil {
		reason = fmt.Sprintf("it cannot be compared: %v", v.err)
	}
	if reason != "" {
		out.Outcome = httpapi.WaitFailed
		out.Reason = cmp.Or(out.Reason, reason)
	}
}

// verificationFailure returns "" if all inboxes are identical, apart from the versions that are newer than the wait.
func verificationFailure(inboxes []httpapi.VerifiedInbox) (reason string) {
	for _, in := range inboxes {
		for kind := range in.Different {
			if kind != string(copydir.MatchChanging) {
				return "some files are not identical"
			}
		}
		if in.Error != "" {
			reason = "an inbox could not be compared"
		}
	}
	return reason
}
