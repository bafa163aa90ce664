package sending

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Locate implements trace.Locator. It searches every outbox, its queues and its dead letters, and asks its fetchers.
func (o *Outboxes) Locate(ctx context.Context, search *trace.Search) error {
	var errs []error
	for _, r := range o.dirs.roles() {
		if r.copying != nil {
			search.MarkCopied(r.name)
		}
		err := o.locateEntries(ctx, r, search)
		if errors.Is(err, diskguard.ErrStalled) && r.copying == nil { // the queues are on the same disk
			errs = append(errs, err)
			continue
		}
		errs = append(errs, err,
			r.locateQueued(ctx, search, o.explainer(r)), r.outbox.DeadLetters().Find(ctx, search.Wanted, func(d outbox.Dead) error {
				search.AddDead(deadFile(r, d), d.Queue)
				return search.CheckLimit()
			}), r.locateFetchDead(ctx, search), r.locateFetched(ctx, search))
	}
	return errors.Join(errs...)
}

// SourceOf resolves an absolute path in the innermost outbox or copied directory that contains it. It reads no disk.
func (o *Outboxes) SourceOf(path string) (source trace.Source, ok bool) {
	for _, c := range o.dirs.configuration() {
		name, err := filepath.Rel(c.Dir(), filepath.FromSlash(path)) // fails for a relative path
		if err != nil || name == "." || !filepath.IsLocal(name) {
			continue
		}
		if !ok || len(name) < len(source.Name) {
			source = trace.Source{Node: o.node.NodeName, Outbox: c.Name, Name: filepath.ToSlash(name)}
			ok = true
		}
	}
	for _, r := range o.dirs.roles() {
		if r.cfg.Name == source.Outbox {
			source.IDs = append(source.IDs, r.outbox.SpoolID())
		}
	}
	return source, ok
}

// explainer returns a function that completes the condition of a file in a queue of r. A file that waits for the same
// reason as its queue gets the condition that the status shows for the queue.
func (o *Outboxes) explainer(r *role) func(queue string, c spool.Condition) spool.Condition {
	queues := sync.OnceValue(func() map[string]delivery.QueueStatus {
		byName := map[string]delivery.QueueStatus{}
		for _, q := range r.uploader.Status() {
			byName[q.Name] = q
		}
		return byName
	})
	return func(queue string, c spool.Condition) spool.Condition {
		if c.OK() || c.Reason != queues()[queue].Condition.Reason {
			return c
		}
		q := queues()[queue]
		q.Condition = queueCondition(q, o.node.Network.Loopback())
		return o.selectOutbox(r, o.ownToken(r).explainQueue(q))
	}
}

func (r *role) locateQueued(ctx context.Context, search *trace.Search, explain func(string, spool.Condition) spool.Condition) error {
	return r.outbox.Find(ctx, search.Wanted, func(p outbox.QueuedFile) error {
		file := r.uploader.FileStatus(p.Queue, p.ID)
		if !file.Claimed.IsZero() {
			p.Since = file.Claimed // includes the time in earlier queues
		}
		step := httpapi.Step{
			Step:     httpapi.StepWaiting,
			Now:      true,
			At:       trace.Time(p.Since),
			Name:     p.Name,
			ID:       p.ID.String(),
			Spool:    r.name,
			Queue:    p.Queue,
			Attempts: file.Attempts,
			Next:     trace.Time(file.NextAttempt),
		}
		step.SetCondition(explain(p.Queue, file.Condition))
		if file.Retained {
			step = asRetained(step, file)
		} else {
			step.Retained = search.WasRetained(step.ID, p.Queue)
		}
		search.AddClaim(step, p.Since)
		search.Add(step)
		return search.CheckLimit()
	})
}

// asRetained converts the step of a file that is in its queue's directory although it is delivered.
func asRetained(step httpapi.Step, file delivery.FileStatus) httpapi.Step {
	step.Step = httpapi.StepRetained
	step.Queue = cmp.Or(file.Holder, step.Queue)
	step.Outcome = httpapi.OutcomePending
	step.Attempts = 0
	step.Next = nil
	switch state := file.Processing.State; {
	case state == spool.ProcessingFailed:
		_, holder, _ := httpapi.CutQueueName(step.Queue)
		step.Outcome = httpapi.OutcomeFailed
		step.SetCondition(spool.Stuck(spool.CodeDeadLetters, file.Processing.Reason, delivery.FailedRemedy(fsm.CollectorID(holder))))
	case state.Final(): // an ordered outbox finishes files only from the front of its queue
		step.Outcome = string(state)
		step.SetCondition(spool.Condition{})
	}
	return step
}
