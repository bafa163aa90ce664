package sending

import (
	"context"
	"errors"
	"slices"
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
	if hasEnded && w.verifier.repairs {
		w.drains[v.role].forgetDiscarded()
	}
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
