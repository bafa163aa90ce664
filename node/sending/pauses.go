package sending

import (
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// pauses holds the pauses that operators have set. They are stored in the data directory and survive
// a restart. Safe for concurrent use.
type pauses struct {
	log     *slog.Logger
	saved   *datadir.Index[httpapi.Pause] // by pauseKey
	changed chan struct{}                 // capacity 1
	mu      sync.Mutex                    // serializes updates of saved
}

func openPauses(dir string, log *slog.Logger) (*pauses, error) {
	saved, err := datadir.OpenIndex[httpapi.Pause](filepath.Join(dir, datadir.PausesFile), "pauses")
	if err != nil {
		return nil, fmt.Errorf("%w; remove it, start the node and set the pauses again", err)
	}
	return &pauses{log: log, saved: saved, changed: make(chan struct{}, 1)}, nil
}

func pauseKey(kind, name string) string { return kind + " " + name }

// all returns the active pauses, sorted by kind and name.
func (p *pauses) all() (all []httpapi.Pause) {
	saved := p.saved.All()
	now := time.Now()
	for _, key := range slices.Sorted(maps.Keys(saved)) {
		if one := saved[key]; isActive(one, now) {
			all = append(all, one)
		}
	}
	return all
}

func isActive(p httpapi.Pause, now time.Time) bool { return p.Until.IsZero() || now.Before(p.Until) }

// get returns an active pause.
func (p *pauses) get(kind, name string) (httpapi.Pause, bool) {
	one, isSaved := p.saved.All()[pauseKey(kind, name)]
	if !isSaved || !isActive(one, time.Now()) {
		return httpapi.Pause{}, false
	}
	return one, true
}

// of returns the delivery.Routes.Paused function for an outbox.
func (p *pauses) of(outbox string) func(fsm.ClusterName, fsm.CollectorID) spool.Condition {
	all := p.all()
	return func(cluster fsm.ClusterName, collector fsm.CollectorID) spool.Condition {
		names := map[string]string{
			httpapi.PauseOutbox:    outbox,
			httpapi.PauseQueue:     httpapi.QueueName(string(cluster), string(collector)),
			httpapi.PauseCollector: string(collector),
		}
		for _, one := range all {
			if names[one.Kind] == one.Name {
				return pauseCondition(one)
			}
		}
		return spool.Condition{}
	}
}

// issues reports an outbox that is paused as a whole, even if it has no files. The issue has
// the same Cause as the issues of the outbox's paused queues, so the log has one line for all of
// them.
func (p *pauses) issues(subject health.Subject) (all []health.Issue) {
	for _, one := range p.all() {
		if one.Kind == httpapi.PauseOutbox && one.Name == subject.Name {
			all = append(all, PauseIssue(subject, one))
		}
	}
	return all
}

// PauseIssue returns the issue of a pause. Its cause does not depend on the subject.
func PauseIssue(subject health.Subject, p httpapi.Pause) health.Issue {
	c := pauseCondition(p)
	return health.Issue{Subject: subject, Condition: c, Cause: c.Cause()}
}

func pauseCondition(p httpapi.Pause) spool.Condition {
	c := p.Condition()
	if p.Unrouted {
		c.SetRemedy("%s", heldRemedy(p.Name))
	}
	return c
}

// removeExpired removes expired pauses and returns when the next one expires.
func (p *pauses) removeExpired() (next time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	left := map[string]httpapi.Pause{}
	for _, one := range p.all() {
		left[pauseKey(one.Kind, one.Name)] = one
		if !one.Until.IsZero() && (next.IsZero() || one.Until.Before(next)) {
			next = one.Until
		}
	}
	for key, one := range p.saved.All() {
		if _, lasts := left[key]; !lasts {
			p.log.Info("pause expired", "kind", one.Kind, "name", one.Name)
		}
	}
	if err := p.saved.Replace(left); err != nil { // an expired pause has no effect, and the next change removes it
		p.log.Debug("cannot remove expired pauses", "err", err)
	}
	return next
}

// add stores pauses atomically. Each replaces an earlier pause of the same kind and name.
func (p *pauses) add(all ...httpapi.Pause) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.saved.Change(func(saved map[string]httpapi.Pause) {
		for _, one := range all {
			saved[pauseKey(one.Kind, one.Name)] = one
		}
	})
}

// remove ends pauses atomically. It returns ErrNotFound if none of them is active. names must not be empty.
func (p *pauses) remove(kind string, names []string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	active := p.all()
	left := map[string]httpapi.Pause{}
	for _, one := range active {
		if one.Kind != kind || !slices.Contains(names, one.Name) {
			left[pauseKey(one.Kind, one.Name)] = one
		}
	}
	if len(left) == len(active) {
		return message.Errorf("%w: %s %s is not paused on %s",
			httpapi.ErrNotFound, kind, message.Subject{Kind: message.Kind(kind), ID: names[0]}, message.ThisNode())
	}
	return p.saved.Replace(left)
}

// rename transfers the pauses of renamed outboxes. names maps old names to new names.
func (p *pauses) rename(names map[string]string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := map[string]httpapi.Pause{}
	for _, one := range p.all() {
		if name := names[one.Name]; name != "" && one.Kind == httpapi.PauseOutbox {
			one.Name = name
		}
		next[pauseKey(one.Kind, one.Name)] = one
	}
	return p.saved.Replace(next)
}

// holds reports whether the files of an outbox must stay unrouted.
func (p *pauses) holds(outbox string) bool {
	one, _ := p.get(httpapi.PauseOutbox, outbox)
	return one.Unrouted
}

// heldRemedy says when and how to end the hold of an outbox.
func heldRemedy(outbox string) message.Text {
	return message.Format("when %s lists every inbox, run %s; an inbox that is missing then does not get the waiting files",
		message.Run("collectors"), message.Run("resume", message.Word(httpapi.PauseOutbox), message.Outbox(outbox)))
}

// PauseLoop resumes delivery whenever a pause expires. It runs until the node closes.
func (rt *Router) PauseLoop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-rt.life.Done():
			return
		case <-rt.pauses.changed:
		case <-timer.C:
		}
		timer.Stop()
		if next := rt.pauses.removeExpired(); !next.IsZero() {
			timer.Reset(max(time.Until(next), time.Millisecond))
		}
		rt.route()
	}
}

// Hold durably pauses all outboxes so that their files stay unrouted. An existing pause keeps its other properties.
// An ordinary pause is not enough while the table is incomplete, because it still queues each file for the known collectors.
// Hold returns the names of the outboxes that it has paused, now or in an earlier call with the same by.
func (rt *Router) Hold(by, why string) (paused []string, err error) {
	for _, c := range rt.dirs.configuration() {
		p, isPaused := rt.pauses.get(httpapi.PauseOutbox, c.Name)
		if !isPaused {
			p = httpapi.Pause{Kind: httpapi.PauseOutbox, Name: c.Name, By: by, Why: why, Since: time.Now().UTC().Truncate(time.Second)}
		}
		p.Unrouted = true
		if err := rt.pauses.add(p); err != nil {
			return nil, err
		}
		if p.By == by {
			paused = append(paused, c.Name)
		}
	}
	rt.route()
	return paused, nil
}
