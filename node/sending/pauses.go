package sending

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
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
	saved, now := p.saved.All(), time.Now()
	for _, key := range slices.Sorted(maps.Keys(saved)) {
		if one := saved[key]; one.Until.IsZero() || now.Before(one.Until) {
			all = append(all, one)
		}
	}
	return all
}

// of returns the delivery.Routes.Paused function for an outbox.
func (p *pauses) of(outbox string) func(fsm.ClusterName, fsm.CollectorID) spool.Condition {
	all := p.all()
	return func(cluster fsm.ClusterName, collector fsm.CollectorID) spool.Condition {
		names := map[string]string{
			httpapi.PauseOutbox: outbox, httpapi.PauseQueue: httpapi.QueueName(string(cluster), string(collector)),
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

func pauseCondition(p httpapi.Pause) spool.Condition {
	return spool.Condition{Status: spool.StatusWaiting, Code: spool.CodePaused, Reason: p.String(), Remedy: resumeRemedy(p), Since: p.Since}
}

func resumeRemedy(p httpapi.Pause) string {
	return fmt.Sprintf("`bucket-relay resume %s %s` ends the pause; until then, new files are queued", p.Kind, p.Name)
}

// loop calls apply after each change and when a pause expires, until stop is closed.
func (p *pauses) loop(stop <-chan struct{}, apply func()) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-stop:
			return
		case <-p.changed:
		case <-timer.C:
		}
		timer.Stop()
		if next := p.removeExpired(); !next.IsZero() {
			timer.Reset(max(time.Until(next), time.Millisecond))
		}
		apply()
	}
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

func (p *pauses) signal() {
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

func (p *pauses) add(one httpapi.Pause) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.saved.Put(map[string]httpapi.Pause{pauseKey(one.Kind, one.Name): one})
}

// remove ends a pause. It returns ErrNotFound if there is no such pause.
func (p *pauses) remove(kind, name string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	left := map[string]httpapi.Pause{}
	for _, one := range p.all() {
		left[pauseKey(one.Kind, one.Name)] = one
	}
	if _, is := left[pauseKey(kind, name)]; !is {
		return fmt.Errorf("%w: %s %s is not paused", httpapi.ErrNotFound, kind, name)
	}
	delete(left, pauseKey(kind, name))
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

// PauseLoop resumes delivery whenever a pause expires. It runs until the node closes.
func (o *Outboxes) PauseLoop() { o.pauses.loop(o.life.Done(), o.route) }

// Pauses returns the active pauses, sorted by kind and name.
func (o *Outboxes) Pauses() []httpapi.Pause { return o.pauses.all() }

// Pause implements httpapi.Pauses.
func (o *Outboxes) Pause(_ context.Context, p httpapi.Pause) error {
	if !o.canPause(p) {
		return fmt.Errorf("%w: this node has no %s %s; `bucket-relay spools` and `bucket-relay queue ls` show the names", httpapi.ErrNotFound, p.Kind, p.Name)
	}
	if err := o.pauses.add(p); err != nil {
		return err
	}
	o.route() // the pause is in effect before Pause returns
	o.pauses.signal()
	return nil
}

// canPause reports whether a pause names an outbox of this node, or a collector or queue that the
// table or an outbox knows.
func (o *Outboxes) canPause(p httpapi.Pause) bool {
	roles := o.all()
	if p.Kind == httpapi.PauseOutbox {
		return slices.ContainsFunc(roles, func(r *role) bool { return r.cfg.Name == p.Name })
	}
	is := func(cluster, collector string) bool {
		if p.Kind == httpapi.PauseQueue {
			return p.Name == httpapi.QueueName(cluster, collector)
		}
		return collector != "" && p.Name == collector
	}
	table, _ := o.network.Table()
	for name, cl := range table.Clusters {
		if is(string(name), "") || slices.ContainsFunc(cl.Collectors, func(c fsm.Collector) bool { return is(string(name), string(c.ID)) }) {
			return true
		}
	}
	return slices.ContainsFunc(roles, func(r *role) bool {
		return slices.ContainsFunc(r.uploader.Status(), func(q delivery.QueueStatus) bool { return Exists(q) && is(string(q.Cluster), string(q.Collector)) })
	})
}

// Resume implements httpapi.Pauses.
func (o *Outboxes) Resume(_ context.Context, kind, name string) error {
	if err := o.pauses.remove(kind, name); err != nil {
		return err
	}
	o.route()
	o.pauses.signal()
	return nil
}
