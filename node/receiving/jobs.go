package receiving

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// jobs implements transfer.Jobs for an inbox with `acknowledge: processed`. The collector has bound each idempotency key
// to its sender, and a tracking id is a hash of that key, so a sender reaches only its own files.
type jobs struct {
	role       *role
	log        *slog.Logger
	isOnMember bool
	index      each.DeadIndex
}

// newJobs returns transfer.CollectorConfig.Jobs.
func (in *Inboxes) newJobs(r *role, log *slog.Logger) transfer.Jobs {
	if !r.acknowledgesProcessed() {
		return nil
	}
	return &jobs{role: r, log: log, isOnMember: in.cfg.IsMember}
}

// Act implements transfer.Jobs.
func (j *jobs) Act(ctx context.Context, action spool.WorkerAction, keys []string, from spool.Sender) ([]spool.Job, error) {
	if j.role.stalled.Load() {
		return nil, errInboxStalled
	}
	ids, err := inbox.TrackingIDs(keys)
	if err != nil {
		return nil, err
	}
	switch {
	case action.IsForAttempts():
		return unlessStalled(&j.role.monitor, func() ([]spool.Job, error) { return j.watch(action, keys, ids, from) })
	case j.role.cache != nil:
		err = j.changeCached(ctx, action, keys, ids)
	case action.IsForCache():
		err = fmt.Errorf("%w: the inbox does not belong to `bucket-relay work`", errors.ErrUnsupported)
	default:
		err = j.monitored(func() error { return j.change(ctx, action, keys, ids) })
	}
	if err != nil {
		return nil, err
	}
	return unlessStalled(&j.role.monitor, func() ([]spool.Job, error) {
		all, err := j.states(action, keys, ids)
		if err != nil || (action != spool.JobExplain && action != spool.JobProgress) {
			return all, err
		}
		if err := j.explain(ctx, all, ids); err != nil {
			return nil, err
		}
		for i := range all {
			if action == spool.JobProgress {
				j.role.cache.AddProgress(ids[i], &all[i])
			}
		}
		j.hideTexts(all, from)
		j.hideLaterOutput(all, from)
		return all, nil
	})
}

// watch implements the actions for which [spool.WorkerAction.IsForAttempts] is true.
func (j *jobs) watch(action spool.WorkerAction, keys []string, ids []spool.TrackingID, from spool.Sender) ([]spool.Job, error) {
	all, err := j.states(action, keys, ids)
	if err != nil {
		return nil, err
	}
	attempts, err := each.ReadAttempts(j.role.cfg.Spool)
	if err != nil {
		return nil, err
	}
	var host string
	if j.role.cfg.Worker {
		host, _ = os.Hostname() // the host is optional
	}
	var stoppable []spool.TrackingID
	for i, id := range ids {
		all[i].Host = host
		attempts.Describe(id, &all[i])
		if all[i].Attempt.Number > 0 {
			stoppable = append(stoppable, id)
		}
	}
	j.hideTexts(all, from)
	if action != spool.JobStop || len(stoppable) == 0 {
		return all, nil
	}
	j.log.Info("running jobs stopped by their sender", "files", len(stoppable))
	return all, each.Stop(j.role.cfg.Spool, stoppable)
}

// hideTexts removes what commands have printed, unless the sender may read that.
func (j *jobs) hideTexts(all []spool.Job, from spool.Sender) {
	if j.mayReadErrors(from) {
		return
	}
	for i, job := range all {
		all[i].Failure = spool.Failure{Code: job.Failure.Code, Attempts: job.Failure.Attempts}
		all[i].Attempt.LastLine = ""
	}
}

// monitored returns the error of change, or errInboxStalled.
func (j *jobs) monitored(change func() error) error {
	_, err := unlessStalled(&j.role.monitor, func() (struct{}, error) { return struct{}{}, change() })
	return err
}

// change applies an action. The dead letters come last, because a file may become one meanwhile.
func (j *jobs) change(ctx context.Context, action spool.WorkerAction, keys []string, ids []spool.TrackingID) error {
	if action != spool.JobRetry && action != spool.JobDiscard && action != spool.JobCancel {
		return nil
	}
	if action == spool.JobDiscard || action == spool.JobCancel {
		serving, err := j.serving()
		if err != nil {
			return err
		}
		scope := inbox.Recall{ReadsInPlace: !serving.IsRunning && !serving.IsExpected, TakesRetries: true, IsCancelled: true}
		if _, err := j.role.inbox.Load().Recall(keys, scope); err != nil {
			return err
		}
	}
	if action == spool.JobCancel {
		return nil
	}
	dead, _, err := j.deadLetters(ids)
	if err != nil {
		return err
	}
	apply := dead.Remove
	if action == spool.JobRetry {
		apply = dead.Retry
	}
	changed := 0
	err = apply(ctx, func(each.Dead) bool {
		changed++
		return true
	})
	if changed > 0 {
		j.log.Info("dead letters changed by their sender", "change", action, "files", changed)
	}
	return err
}

// states returns the jobs without their failures.
func (j *jobs) states(action spool.WorkerAction, keys []string, ids []spool.TrackingID) ([]spool.Job, error) {
	running, err := j.running(ids) // first, so that a file that ends meanwhile does not seem to wait
	if err != nil {
		return nil, err
	}
	states, err := j.role.inbox.Load().States(keys)
	if err != nil {
		return nil, err
	}
	if j.role.cache != nil && !action.IsForAttempts() {
		j.role.renew(keys, states)
		j.role.outcomes.answered(keys, states)
	}
	outputs, err := each.OutputsSince(j.role.cfg.Spool, ids)
	if err != nil {
		return nil, err
	}
	all := make([]spool.Job, len(states))
	for i, state := range states {
		all[i].Processing = state
		since, hasOutput := outputs[ids[i]]
		switch {
		case state.State != spool.ProcessingPending:
		case hasOutput:
			all[i].State = spool.ProcessingOutputPending
			all[i].Age = time.Since(since)
		case running[ids[i]]:
			all[i].State = spool.ProcessingRunning
		}
	}
	return all, nil
}

// running returns which of the jobs are running.
func (j *jobs) running(ids []spool.TrackingID) (map[spool.TrackingID]bool, error) {
	if j.role.cache == nil {
		return each.Running(j.role.cfg.Spool)
	}
	running := map[spool.TrackingID]bool{}
	for _, id := range ids {
		running[id] = j.role.cache.IsRunning(id)
	}
	return running, nil
}

// explain adds the failures to jobs.
func (j *jobs) explain(ctx context.Context, all []spool.Job, ids []spool.TrackingID) error {
	dead, idOf, err := j.deadLetters(ids)
	if err != nil {
		return err
	}
	whys := map[spool.TrackingID]each.Why{}
	err = dead.Each(ctx, func(d each.Dead) error {
		whys[idOf(d)] = d.Why
		return nil
	})
	for i, id := range ids {
		why, isDead := whys[id]
		if !isDead {
			continue
		}
		all[i].Age = time.Since(why.At)
		all[i].Failure = spool.Failure{Code: why.Code, Attempts: why.Tries, Cause: why.Reason, Output: why.Output}
	}
	return err
}

// mayReadErrors reports whether a sender gets what a command has printed. A member may read that in the admin API of
// another member anyway. In a network without a key, so may everyone. Nobody can ask a worker of `work`, so it always
// sends the text to a member, and to the worker of an earlier pool, which applies the same rule to its own sender.
func (j *jobs) mayReadErrors(from spool.Sender) bool {
	mayUseAPI := from.Proof == spool.ProofMember || from.Proof == spool.ProofUnavailable
	if j.isOnMember && mayUseAPI {
		return true
	}
	if j.role.cache != nil && (from.Proof == spool.ProofMember || isWorker(from)) {
		return true
	}
	serving, err := j.serving()
	return err == nil && serving.SendsErrors
}

// isWorker reports whether a sender is a worker of `work`, whose name derives from the id in its certificate.
func isWorker(from spool.Sender) bool {
	pool, _, hasID := strings.CutLast(from.Name, "-")
	return hasID && pool != "" && from.Node != "" && from.Name == fsm.WorkerName(pool, from.Node)
}

func (j *jobs) serving() (each.Serving, error) {
	watch := each.Watch{Inbox: j.role.cfg.Spool}
	return watch.Serving()
}

func (j *jobs) deadLetters(ids []spool.TrackingID) (each.DeadLetters, func(each.Dead) spool.TrackingID, error) {
	return j.index.Select(each.DeadLetters{Inbox: j.role.cfg.Spool, Forget: j.role.forget}, ids)
}
