package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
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

// verifier extends a wait. It verifies each copied directory once that directory is delivered.
type verifier struct {
	o       *Outboxes
	request *admin.Request
	repairs bool
	byRole  map[*role]*verification
}

func (o *Outboxes) newVerifier(r *admin.Request, repairs bool) *verifier {
	return &verifier{o: o, request: r, repairs: repairs, byRole: map[*role]*verification{}}
}

// extend adds the verification to the state of an open directory. An outbox that is opened again starts over. vf may be
// nil.
func (vf *verifier) extend(v view, out *httpapi.WaitedDirectory) {
	if vf == nil {
		return
	}
	if vf.byRole[v.role] == nil && out.Outcome == httpapi.WaitDelivered && v.role.copying != nil {
		vf.byRole[v.role] = vf.start(v)
	}
	if running := vf.byRole[v.role]; running != nil {
		running.describe(out)
	}
}

// start runs a verification until it ends, the request ends or the copier stops. Nothing waits for it, because its
// directory may hang.
func (vf *verifier) start(v view) *verification {
	ctx, cancel := context.WithCancelCause(vf.request.Context())
	asker := takeover{node: vf.o.node, query: v.role.links.TakeOver}
	running := &verification{files: v.role.copying.NewVerification(asker.askWithRetries, vf.repairs)}
	running.done = diskguard.Background(func() {
		defer cancel(nil)
		running.err = running.run(ctx,
			func() bool { return vf.o.statusOf(v).Account.ToGo > 0 },
			func() httpapi.WaitedDirectory { return vf.waitAgain(ctx, v.configuredPath) })
		running.inboxes = verifiedInboxes(running.files.Results(), vf.o.node.Catalog().CollectorNames)
		for _, in := range running.inboxes {
			if in.Resent > 0 {
				vf.request.ChangeLog().Info("copied files resent by a repair", "dir", v.source(), "queue", in.Queue, "files", in.Resent)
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
	return running
}

// waitAgain runs a plain wait for one outbox, and returns its last state.
func (vf *verifier) waitAgain(ctx context.Context, spool string) httpapi.WaitedDirectory {
	wait := vf.o.newWaiter(vf.request, []string{spool})
	defer wait.close()
	var state httpapi.Waited
	pollWait(ctx, func() bool {
		state = wait.poll()
		return state.Done
	})
	// A former outbox at the same path has a state too.
	worst := slices.IndexFunc(state.Directories, func(d httpapi.WaitedDirectory) bool { return d.Outcome == state.Outcome() })
	return state.Directories[worst]
}

// verification is the verification of one directory.
type verification struct {
	files     *copydir.Verification
	isSending atomic.Bool
	done      chan struct{}

	// These fields are valid when done is closed.
	err     error
	waited  *httpapi.WaitedDirectory // the second wait, if there was one
	inboxes []httpapi.VerifiedInbox
}

// run compares the directory. It waits once more if files are repaired, or have changed since the first wait.
func (v *verification) run(ctx context.Context, hasFilesToGo func() bool, waitAgain func() httpapi.WaitedDirectory) error {
	hasPostponed, err := v.files.Compare(ctx)
	if err != nil {
		return err
	}
	hasFailed := slices.ContainsFunc(v.files.Results(), func(r copydir.Verified) bool { return r.Identical < r.Files })
	if !hasPostponed && (hasFailed || !hasFilesToGo()) {
		return nil
	}
	v.isSending.Store(true)
	if err := v.files.Repair(ctx); err != nil {
		return err
	}
	v.waited = new(waitAgain())
	v.isSending.Store(false)
	if !hasPostponed {
		return context.Cause(ctx)
	}
	return v.files.Finish(ctx)
}

// describe keeps a directory pending until its verification has ended, and then adds the result.
func (v *verification) describe(out *httpapi.WaitedDirectory) {
	progress := v.files.Progress()
	out.Verification = &httpapi.Verification{Stage: httpapi.VerificationComparing, ComparedFiles: progress.Files, ComparedBytes: progress.Bytes}
	select {
	case <-v.done:
	default:
		out.Outcome = httpapi.WaitPending
		if v.isSending.Load() {
			out.Verification.Stage = httpapi.VerificationSending
		}
		return
	}
	out.Verification.Stage = httpapi.VerificationDone
	if v.waited != nil {
		out.LeftOut = v.waited.LeftOut // a repair may have sent entries that were left out
		if v.waited.Outcome == httpapi.WaitFailed {
			out.Outcome, out.Reason = httpapi.WaitFailed, v.waited.Reason
		}
	}
	if v.err != nil {
		out.Outcome, out.Reason = httpapi.WaitFailed, fmt.Sprintf("it cannot be compared: %v", v.err)
		return
	}
	out.Verification.Inboxes = v.inboxes
	if reason := verificationFailure(v.inboxes); reason != "" {
		out.Outcome, out.Reason = httpapi.WaitFailed, cmp.Or(out.Reason, reason)
	}
}

// verificationFailure returns "" if all inboxes are identical.
func verificationFailure(inboxes []httpapi.VerifiedInbox) (reason string) {
	for _, in := range inboxes {
		if len(in.Different) > 0 {
			return "some files are not identical"
		}
		if !in.IsIdentical() {
			reason = "an inbox could not be compared"
		}
	}
	return reason
}

func verifiedInboxes(results []copydir.Verified, names httpapi.CollectorNames) (all []httpapi.VerifiedInbox) {
	for _, r := range results {
		_, id, _ := outbox.CutQueueName(r.Target)
		in := httpapi.VerifiedInbox{
			Queue: r.Target, Name: names.OfQueue(r.Target), Node: names.Node(id),
			Files: r.Files, Identical: r.Identical, Resent: r.Resent, Replaces: r.Replaces, Different: map[string]int{},
		}
		for match, n := range r.Different {
			in.Different[differenceKind(match)] = n
		}
		for _, d := range r.Differences {
			in.Differences = append(in.Differences, httpapi.Difference{Kind: differenceKind(d.Match), Path: d.Name})
		}
		if r.Err != nil {
			in.Error = r.Err.Error()
		}
		all = append(all, in)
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
		sidecar.Sleep(ctx, backoff.Next(retry.Control))
		matches, err = t.askToVerify(ctx, target, q)
	}
	return matches, err
}
