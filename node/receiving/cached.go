package receiving

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/retry"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// This file has what only the inbox of `bucket-relay work` does. It passes the requests of senders to the role's cache.

const (
	// abandonTime is how long a request waits for terminated commands. It is shorter than the sender's timeout.
	abandonTime = 3 * time.Second
	abandonPoll = 10 * time.Millisecond
)

// errStillEnding makes a sender repeat a deletion.
var errStillEnding = fmt.Errorf("%w: the command of a deleted job has not ended yet", spool.ErrUnavailable)

// useCache makes a new role the inbox of `work`.
func (r *role) useCache(life context.Context, jobs *cache.Jobs, dropResults func(context.Context, []spool.TrackingID) error) {
	r.cache = jobs
	r.each.cache = jobs
	r.abandoner = &abandoner{role: r, life: life, dropResults: dropResults}
}

// cachingInbox reports uploads and queries to the cache of its role.
type cachingInbox struct {
	observedInbox
	role *role
}

func (in cachingInbox) Begin(a spool.Arrival) (spool.Staging, error) {
	if err := in.role.prepareFor(a.Key); err != nil {
		return nil, err
	}
	staging, err := in.observedInbox.Begin(a)
	if err == nil {
		in.role.recordUpload(a.Key)
	}
	return staging, err
}

func (in cachingInbox) Resume(a spool.Arrival, offset int64) (spool.Staging, error) {
	if err := in.role.prepareFor(a.Key); err != nil {
		return nil, err
	}
	staging, err := in.observedInbox.Resume(a, offset)
	if err == nil {
		in.role.recordUpload(a.Key)
	}
	return staging, err
}

func (in cachingInbox) States(keys []string) ([]spool.Processing, error) {
	states, err := in.observedInbox.States(keys)
	in.role.renew(keys, states)
	return states, err
}

func (in cachingInbox) Settle(id spool.SpoolID, watermarks []spool.Watermark) {
	if isNews := in.retention.settled(id, watermarks); isNews {
		keys := slices.DeleteFunc(in.outcomes.all(), in.retention.mayBeRetained)
		in.role.cache.Exempt(trackingIDs(keys...)...)
		if len(keys) > 0 {
			_ = in.role.prepareFor(keys[0]) // the next upload of that sender reports a failure
		}
	}
	in.trackingInbox.Settle(id, watermarks)
}

// prepareFor makes the worker durable if it is about to have the only copy of a file.
func (r *role) prepareFor(key string) error {
	if r.retention.mayBeRetained(key) {
		return nil
	}
	if err := r.syncs.End(); err != nil {
		return fmt.Errorf("%w: sync the worker's directory: %w", spool.ErrUnavailable, err)
	}
	return nil
}

// recordUpload is called when an upload begins, because the runner may see the file before its publication is reported.
// It is called again then, because an upload may outlast a lease.
func (r *role) recordUpload(key string) {
	if key == "" {
		return
	}
	for _, id := range trackingIDs(key) {
		r.cache.Upload(id)
		if !r.retention.mayBeRetained(key) {
			r.cache.Exempt(id)
		}
	}
}

// renew renews the leases of the unfinished jobs that a sender has named.
func (r *role) renew(keys []string, states []spool.Processing) {
	var unfinished []string
	for i, p := range states {
		if isUnfinished(p) || p.State == spool.ProcessingFailed {
			unfinished = append(unfinished, keys[i])
		}
	}
	r.cache.Renew(trackingIDs(unfinished...)...)
}

// trackingIDs returns the ids for idempotency keys that the inbox has accepted.
func trackingIDs(keys ...string) []spool.TrackingID {
	ids, _ := inbox.TrackingIDs(keys)
	return ids
}

// abandoner deletes the jobs of `work` in any state. It is safe for concurrent use.
type abandoner struct {
	role        *role
	life        context.Context
	dropResults func(context.Context, []spool.TrackingID) error
	index       each.DeadIndex
}

// abandon durably deletes jobs. scope applies to the jobs that wait.
func (a *abandoner) abandon(keys []string, scope inbox.Recall) error {
	ids, err := inbox.TrackingIDs(keys)
	if err != nil || len(ids) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(a.life, abandonTime, errStillEnding)
	defer cancel()
	for { // the runner may claim one of the jobs meanwhile, and then deletes it
		if isRunning := a.role.cache.Abandon(ids...); !isRunning {
			states, err := unlessStalled(&a.role.monitor, func() ([]spool.Processing, error) {
				_, err := a.role.inbox.Load().Recall(keys, scope)
				if err := errors.Join(err, a.removeEnded(ids)); err != nil {
					return nil, err
				}
				return a.role.inbox.Load().States(keys)
			})
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(states, isUnfinished) {
				return a.dropResults(a.life, ids)
			}
		}
		if !await.Sleep(ctx, abandonPoll) {
			return context.Cause(ctx)
		}
	}
}

// removeEnded removes the dead letters and the notes of jobs. It must precede the removal of their results, which would
// otherwise count as delivered after a crash.
func (a *abandoner) removeEnded(ids []spool.TrackingID) error {
	dead, _, err := a.index.Select(each.DeadLetters{Inbox: a.role.cfg.Spool}, ids)
	if err != nil {
		return err
	}
	if err := dead.Remove(a.life, func(each.Dead) bool { return true }); err != nil {
		return err
	}
	return each.ForgetJobs(a.role.cfg.Spool, ids)
}

// changeCached is like change for the inbox of `work`.
func (j *jobs) changeCached(ctx context.Context, action spool.WorkerAction, keys []string, ids []spool.TrackingID) error {
	j.role.retention.asked(keys)
	switch action {
	case spool.JobDiscard:
		return j.discard(keys)
	case spool.JobIsolate:
		j.role.cache.Isolate(ids...)
	case spool.JobRetry:
		j.role.cache.ResetAttempts(ids...)
	case spool.JobRelease:
		j.role.outcomes.released(keys)
	}
	err := j.monitored(func() error { return j.change(ctx, action, keys, ids) })
	if err != nil || action != spool.JobCancel {
		return err
	}
	j.role.cache.Cancel(ids...)
	var waiting []string // second, because the runner claims the next job when one of these frees its slot
	for _, id := range j.role.cache.AbandonWaiting(ids) {
		waiting = append(waiting, keys[slices.Index(ids, id)])
	}
	return j.discard(waiting)
}

func (j *jobs) discard(keys []string) error {
	return j.role.abandoner.abandon(keys, inbox.Recall{TakesRetries: true, IsCancelled: true})
}

// deadLetterDelay is how long a sender has to take over a dead letter before the worker raises its own alarm.
const deadLetterDelay = 15 * time.Second

// hasUnclaimedDead reports whether a dead letter has been waiting for its sender for deadLetterDelay. A failure
// at a later stage may stay for good, and has its alarm there.
func hasUnclaimedDead(jobs *cache.Jobs, inbox string) bool {
	if jobs.AwakeFor() < deadLetterDelay {
		return false
	}
	letters := each.DeadLetters{Inbox: inbox}
	err := letters.Each(context.Background(), func(d each.Dead) error {
		age := time.Since(d.At).Abs()
		if age >= deadLetterDelay && !d.IsLater && !isOrphanedResult(jobs, letters.Tag(d), age) {
			return fs.SkipAll
		}
		return nil
	})
	return err != nil // also if the dead letters cannot be read
}

// isOrphanedResult reports whether a dead letter is the result of an earlier pool, whose worker does not ask for it. The
// first sender repeats the job of such a worker, and reports the next failure itself.
func isOrphanedResult(jobs *cache.Jobs, tag string, age time.Duration) bool {
	isAskedFor := jobs.WasRenewedWithin(spool.TrackingIDOf(tag), min(age, retry.AwaitMetered.Limit()))
	return strings.Contains(tag, spool.OnwardTag) && !isAskedFor
}
