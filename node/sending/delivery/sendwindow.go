package delivery

import (
	"context"
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// windowCheckInterval is the longest time between two readings of the wall clock. Timers follow
// neither a change of that clock nor a suspend of the machine.
const windowCheckInterval = 30 * time.Second

// sendPeriod is the immutable state of the send window between two changes.
type sendPeriod struct {
	closed bool
	since  time.Time
	until  time.Time // zero if the state never changes
	// ctx ends when the window closes or the uploader stops.
	ctx    context.Context
	cancel context.CancelFunc
}

// startSendWindow sets the first period. It must run before any queue starts.
func (u *Uploader) startSendWindow() {
	u.period.Store(u.periodAt(time.Now()))
	if !u.cfg.SendWindow.IsZero() {
		u.wg.Go(u.sendWindowLoop)
	}
}

func (u *Uploader) periodAt(now time.Time) *sendPeriod {
	p := &sendPeriod{closed: !u.cfg.SendWindow.IsOpen(now), since: now}
	p.until, _ = u.cfg.SendWindow.NextChange(now)
	p.ctx, p.cancel = context.WithCancel(u.ctx)
	return p
}

// sendWindowLoop opens and closes the send window until the uploader stops.
func (u *Uploader) sendWindowLoop() {
	for {
		was := u.period.Load()
		wait := windowCheckInterval
		if !was.until.IsZero() {
			wait = min(wait, time.Until(was.until.Round(0)))
		}
		if !await.Sleep(u.ctx, wait) {
			return
		}
		u.advancePeriod(was, time.Now())
	}
}

func (u *Uploader) advancePeriod(was *sendPeriod, now time.Time) {
	if was.closed != u.cfg.SendWindow.IsOpen(now) {
		same := *was
		same.until, _ = u.cfg.SendWindow.NextChange(now) // the clock may have been set
		u.period.Store(&same)
		return
	}
	next := u.periodAt(now)
	u.period.Store(next) // first, so that an interrupted upload does not start again
	was.cancel()
	if next.closed {
		u.cfg.Logger.Info("send window closed", "until", next.until)
	} else {
		u.cfg.Logger.Info("send window opened", "until", next.until)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.wakeQueuesLocked()
}

// holds reports whether f has to wait for the next window.
func (p *sendPeriod) holds(f *file) bool { return p.closed && !f.Urgent() }

// condition describes files that wait for the next window.
func (p *sendPeriod) condition(cfg *Config) spool.Condition {
	remedy := message.Format("to send earlier, change send_window (%s) and reload", cfg.SendWindow.String())
	if cfg.HasCentralWindow {
		remedy = message.Format("to send earlier, change send_window (%s) with %s on a member", cfg.SendWindow.String(), message.Run("sites set").Mention())
	}
	c := spool.Waiting(spool.CodeSendWindow, fmt.Sprintf("outside the send window until %s",
		p.until.Format("Mon 2006-01-02 15:04 MST")), remedy)
	c.Since = p.since
	return c
}

// annotate adds a closed window to the reason of another condition.
func (p *sendPeriod) annotate(c spool.Condition, cfg *Config) spool.Condition {
	if p.closed {
		c.SetReason("%s; %s", c.ReasonText(), p.condition(cfg).ReasonText())
	}
	return c
}

// sendContext returns the context of a request. The end of the send window interrupts only an upload
// that can be resumed. A batch takes seconds, and an upload to a Node.js collector would start from
// the beginning in every window.
func (r *request) sendContext() context.Context {
	if f := r.Files[0]; f.Urgent() || !r.isResumable(f.item.Size) {
		return r.env.ctx
	}
	return r.period.ctx
}

// interrupted reports whether the end of the send window has stopped the request.
func (r *request) interrupted() bool {
	return r.results[0].Err != nil && r.sendContext().Err() != nil && r.env.ctx.Err() == nil
}

// sortInterrupted keeps the file of an interrupted request for the next window. The attempt does not
// count as a failure. The file is in doubt, because only its receipt may have been cut off.
func (t *triage) sortInterrupted(r *request) {
	f := r.Files[0]
	f.resume = true
	f.enterDoubt(t.now)
	t.schedule.Requeue(r.Files)
}

// lateLocked is like [queue.lateLocked]. The caller must hold the uploader's mutex.
func (uq *unassignedQueue) lateLocked(r *router, oldest time.Time) time.Duration {
	queues, paused := r.listed[uq.cluster], 0
	resumedAt := uq.resumedAt
	for _, q := range queues {
		isPaused, queueResumedAt := q.pauseState()
		resumedAt = later(resumedAt, queueResumedAt)
		if isPaused {
			paused++
		}
	}
	allQueuesPaused := paused > 0 && paused == len(queues)
	switch {
	case oldest.IsZero() || !r.pauseOf(uq.cluster, "").OK() || allQueuesPaused:
		return 0
	case uq.files.HasUrgent(): // no collector is healthy, or the urgent files would have left
		return max(0, time.Since(later(oldest, resumedAt)))
	}
	return uq.env.lateSince(oldest, resumedAt)
}

// setPausedLocked records when the queue's pause ends. The caller must hold the uploader's mutex.
func (uq *unassignedQueue) setPausedLocked(paused bool) {
	if uq.paused && !paused {
		uq.resumedAt = time.Now()
	}
	uq.paused = paused
}

func (e *environment) lateSince(oldest, resumedAt time.Time) time.Duration {
	if oldest.IsZero() {
		return 0
	}
	return e.cfg.SendWindow.OpenTime(later(oldest, resumedAt), time.Now())
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
