package node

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
)

// pauses holds the pauses that operators have set. They are stored in the data directory and survive
// a restart. Safe for concurrent use.
type pauses struct {
	log     *slog.Logger
	noted   *datadir.Index[httpapi.Pause] // by pauseKey
	changed chan struct{}                 // capacity 1
	mu      sync.Mutex                    // serializes updates of noted
}

func openPauses(dir string, log *slog.Logger) (*pauses, error) {
	noted, err := datadir.OpenIndex[httpapi.Pause](filepath.Join(dir, datadir.PausesFile), "pauses")
	if err != nil {
		return nil, fmt.Errorf("%w; remove it, and pause again what is to be", err)
	}
	return &pauses{log: log, noted: noted, changed: make(chan struct{}, 1)}, nil
}

func pauseKey(kind, name string) string { return kind + " " + name }

// all returns the active pauses, sorted by kind and name.
func (p *pauses) all() (all []httpapi.Pause) {
	noted, now := p.noted.All(), time.Now()
	for _, key := range slices.Sorted(maps.Keys(noted)) {
		if one := noted[key]; one.Until.IsZero() || now.Before(one.Until) {
			all = append(all, one)
		}
	}
	return all
}

// of returns the delivery.Routes.Paused function for an outbox.
func (p *pauses) of(outbox string) func(fsm.ClusterName, fsm.CollectorID) delivery.Pause {
	all := p.all()
	return func(cluster fsm.ClusterName, collector fsm.CollectorID) delivery.Pause {
		names := map[string]string{
			httpapi.PauseOutbox: outbox, httpapi.PauseQueue: httpapi.QueueName(string(cluster), string(collector)),
			httpapi.PauseCollector: string(collector),
		}
		for _, one := range all {
			if names[one.Kind] == one.Name {
				return delivery.Pause{Reason: one.String(), Remedy: resumeRemedy(one), Since: one.Since}
			}
		}
		return delivery.Pause{}
	}
}

func resumeRemedy(p httpapi.Pause) string {
	return fmt.Sprintf("`bucket-relay resume %s %s` ends it; new files are taken into the queues meanwhile", p.Kind, p.Name)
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
		if next := p.dropEnded(); !next.IsZero() {
			timer.Reset(max(time.Until(next), time.Millisecond))
		}
		apply()
	}
}

// dropEnded removes expired pauses and returns when the next one expires.
func (p *pauses) dropEnded() (next time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	left := map[string]httpapi.Pause{}
	for _, one := range p.all() {
		left[pauseKey(one.Kind, one.Name)] = one
		if !one.Until.IsZero() && (next.IsZero() || one.Until.Before(next)) {
			next = one.Until
		}
	}
	for key, one := range p.noted.All() {
		if _, lasts := left[key]; !lasts {
			p.log.Info("pause is over", "kind", one.Kind, "name", one.Name)
		}
	}
	if err := p.noted.Replace(left); err != nil { // an expired pause has no effect, and the next change removes it
		p.log.Debug("pauses that are over can't be dropped", "err", err)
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
	return p.noted.Put(map[string]httpapi.Pause{pauseKey(one.Kind, one.Name): one})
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
	return p.noted.Replace(left)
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
	return p.noted.Replace(next)
}

// Pause implements httpapi.Pauses.
func (n *Node) Pause(_ context.Context, p httpapi.Pause) error {
	if !n.canPause(p) {
		return fmt.Errorf("%w: this node has no %s %s; `bucket-relay spools` and `bucket-relay queue ls` show the names", httpapi.ErrNotFound, p.Kind, p.Name)
	}
	if err := n.outboxes.pauses.add(p); err != nil {
		return err
	}
	n.outboxes.route() // the pause is in effect before Pause returns
	n.outboxes.pauses.signal()
	return nil
}

// canPause reports whether a pause names an outbox of this node, or a collector or queue that the
// table or an outbox knows.
func (n *Node) canPause(p httpapi.Pause) bool {
	roles := n.outboxes.all()
	if p.Kind == httpapi.PauseOutbox {
		return slices.ContainsFunc(roles, func(r *uploaderRole) bool { return r.cfg.Name == p.Name })
	}
	is := func(cluster, collector string) bool {
		if p.Kind == httpapi.PauseQueue {
			return p.Name == httpapi.QueueName(cluster, collector)
		}
		return collector != "" && p.Name == collector
	}
	for name, cl := range n.Table().Clusters {
		if is(string(name), "") || slices.ContainsFunc(cl.Collectors, func(c fsm.Collector) bool { return is(string(name), string(c.ID)) }) {
			return true
		}
	}
	return slices.ContainsFunc(roles, func(r *uploaderRole) bool {
		return slices.ContainsFunc(r.uploader.Queues(r.name), func(q httpapi.Queue) bool { return is(q.Cluster, q.Collector) })
	})
}

// Resume implements httpapi.Pauses.
func (n *Node) Resume(_ context.Context, kind, name string) error {
	if err := n.outboxes.pauses.remove(kind, name); err != nil {
		return err
	}
	n.outboxes.route()
	n.outboxes.pauses.signal()
	return nil
}

// pauseTroubles reports an outbox that is paused as a whole, even if it has no files.
func (o *outboxes) pauseTroubles(name string) (ts []trouble) {
	for _, p := range o.pauses.all() {
		if p.Kind == httpapi.PauseOutbox && p.Name == name {
			ts = append(ts, trouble{kind: p.Kind, name: name, cause: resumeRemedy(p), status: httpapi.StatusWaiting,
				reason: p.String(), remedy: resumeRemedy(p), since: p.Since})
		}
	}
	return ts
}
