package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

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
