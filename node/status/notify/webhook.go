package notify

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// A webhook gets up to messageBurst messages in quick succession, and then one per messageInterval.
	messageBurst, messageInterval = 5, time.Minute
	// maxEvents limits the events in a message. The others follow in the next one.
	maxEvents = 1000
	// maxRetryAfter limits the delay that a webhook can request.
	maxRetryAfter = time.Hour
	// stuckAfter is how long temporary failures may last before they need an operator.
	stuckAfter = 15 * time.Minute
)

// webhook sends the messages of one configured webhook. Only its loop uses the fields after journal.
type webhook struct {
	n        *Notifier
	settings config.Webhook
	name     string // as in notify[0]
	stop     context.CancelFunc
	stopped  chan struct{}
	wake     chan struct{}                // capacity 1: retry now
	issue    atomic.Pointer[health.Issue] // nil unless the last attempt failed
	journal  *journal

	problems     tracker
	limiter      *rate.Limiter
	backoff      retry.Backoff
	nextAttempt  time.Time
	failingSince time.Time
	turn         turn
}

func (n *Notifier) newWebhook(position int, settings config.Webhook) *webhook {
	known := n.store.load(settings)
	return &webhook{
		n:        n,
		settings: settings,
		name:     config.WebhookName(position),
		stopped:  make(chan struct{}),
		wake:     make(chan struct{}, 1),
		problems: newTracker(known),
		journal:  newJournal(known),
		limiter:  rate.NewLimiter(rate.Every(messageInterval), messageBurst),
	}
}

func (w *webhook) loop(ctx context.Context, samples *status.Sampler) {
	defer close(w.stopped)
	for {
		s := samples.Latest()
		w.observe(ctx, time.Now(), s)
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
			w.nextAttempt = time.Time{}
			w.backoff.Reset()
		case <-s.Outdated():
		}
	}
}

// observe sends one message if a snapshot has changes and it is time for an attempt.
func (w *webhook) observe(ctx context.Context, now time.Time, s *status.Snapshot) {
	present := observations(s, w.n.cfg.Node, w.settings.SilentAfter)
	delete(present, w.issueOf(spool.Condition{}).ID(w.n.cfg.Node)) // only other webhooks can report this one
	w.problems.observe(now, present)
	w.journal.observe(now, w.problems, w.limiter.TokensAt(now) < 1)
	events := w.dueEvents(ctx, now, s.Status)
	switch {
	case len(events) == 0:
		w.clearFailure()
	case !now.Before(w.nextAttempt) && w.limiter.TokensAt(now) >= 1:
		w.send(ctx, now, nameRecoveries(s, events[:min(len(events), maxEvents)]))
	}
}

func (w *webhook) send(ctx context.Context, now time.Time, events []Event) {
	f := post(ctx, w.n.transport, w.settings, Message{Node: w.n.cfg.Node, Time: now, Events: events}, nil)
	switch {
	case f == nil:
		w.limiter.AllowN(now, 1)
		w.clearFailure()
		w.journal.record(events, time.Now())
		w.delivered(events)
		w.n.cfg.Logger.Info("notification sent", "webhook", w.name, "events", len(events))
	case ctx.Err() == nil:
		w.recordFailure(now, f)
	}
}

func (w *webhook) delivered(events []Event) {
	if len(events) > 0 {
		w.problems.delivered(events)
		w.n.store.save(w.settings, w.problems.known())
	}
}

// recordFailure schedules the next attempt and publishes the issue, which the node's status and log show.
func (w *webhook) recordFailure(now time.Time, f *failure) {
	if w.failingSince.IsZero() {
		w.failingSince = now
	}
	w.nextAttempt = now.Add(max(w.backoff.Next(retry.Rejected), min(f.retryAfter, maxRetryAfter)))
	c := spool.Waiting(spool.CodeWebhook, fmt.Sprintf("notifications do not reach the webhook %s: %v", w.name, f),
		message.Format("check the URL of %s and that this machine can reach it; %s tries it, and %s retries at once", w.name, message.Run("notify test"), message.Run("reload")))
	c.Since = w.failingSince
	if f.permanent || now.Sub(c.Since) >= stuckAfter {
		c.Status = spool.StatusStuck
	}
	w.issue.Store(new(w.issueOf(c)))
}

func (w *webhook) clearFailure() {
	w.failingSince = time.Time{}
	w.nextAttempt = time.Time{}
	w.backoff.Reset()
	w.issue.Store(nil)
}

func (w *webhook) issueOf(c spool.Condition) health.Issue {
	issue := health.Subject{Kind: health.KindNode, Name: w.n.cfg.Node}.Issue(w.name, c.WithCode(spool.CodeWebhook))
	issue.HidesAlarms = true
	return issue
}
