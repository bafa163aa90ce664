package sending

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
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
	resume := message.Run("resume", message.Word(p.Kind), message.Subject{Kind: message.Kind(p.Kind), ID: p.Name})
	c := spool.Waiting(spool.CodePaused, p.String(), message.Format("%s ends the pause; until then, new files are queued", resume))
	if p.Unrouted {
		c.SetRemedy("%s", heldRemedy(p.Name))
	}
	c.Since = p.Since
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
		return message.Errorf("%w: %s %s is not paused", httpapi.ErrNotFound, kind, message.Subject{Kind: message.Kind(kind), ID: name})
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

// ofOutbox returns the active pause of an outbox.
func (p *pauses) ofOutbox(name string) (httpapi.Pause, bool) {
	all := p.all()
	if i := slices.IndexFunc(all, func(one httpapi.Pause) bool { return one.Kind == httpapi.PauseOutbox && one.Name == name }); i >= 0 {
		return all[i], true
	}
	return httpapi.Pause{}, false
}

// holds reports whether the files of an outbox must stay unrouted.
func (p *pauses) holds(outbox string) bool {
	one, _ := p.ofOutbox(outbox)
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
		p, isPaused := rt.pauses.ofOutbox(c.Name)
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

// canPause reports whether a pause names an outbox of this node, or a collector or queue that the
// table or an outbox knows.
func (rt *Router) canPause(p httpapi.Pause) bool {
	roles := rt.dirs.roles()
	if p.Kind == httpapi.PauseOutbox {
		return slices.ContainsFunc(roles, func(r *role) bool { return r.cfg.Name == p.Name })
	}
	is := func(cluster, collector string) bool {
		if p.Kind == httpapi.PauseQueue {
			return p.Name == httpapi.QueueName(cluster, collector)
		}
		return collector != "" && p.Name == collector
	}
	table, _ := rt.network.Table()
	for name, cl := range table.Clusters {
		if is(string(name), "") || slices.ContainsFunc(cl.Collectors, func(c fsm.Collector) bool { return is(string(name), string(c.ID)) }) {
			return true
		}
	}
	return slices.ContainsFunc(roles, func(r *role) bool {
		return slices.ContainsFunc(r.uploader.Status(), func(q delivery.QueueStatus) bool { return Exists(q) && is(string(q.Cluster), string(q.Collector)) })
	})
}

// maxPauseText limits By and Why, in bytes each.
const maxPauseText = 500

// servePause starts a pause durably. It replaces an earlier pause of the same kind and name.
func (rt *Router) servePause(w http.ResponseWriter, r *admin.Request) error {
	c, err := readPause(r)
	if err != nil {
		return err
	}
	p := httpapi.Pause{Kind: c.Kind, Name: c.Name, By: cmp.Or(c.By, r.RemoteAddr), Why: c.Why, Since: time.Now().UTC().Truncate(time.Second)}
	if c.For != "" {
		d, err := time.ParseDuration(c.For)
		if err != nil || d <= 0 {
			return httpapi.Problemf(httpapi.ErrInvalid, "for %.40q: want a positive duration such as 2h", c.For)
		}
		p.Until = time.Now().UTC().Add(d).Truncate(time.Millisecond)
	}
	if !rt.canPause(p) {
		return httpapi.Problemf(httpapi.ErrNotFound, "%s has no %s %s; %s and %s show the names", message.ThisNode(), p.Kind, p.Name, message.Run("spools"), message.Run("queue ls"))
	}
	p.Unrouted = p.Kind == httpapi.PauseOutbox && rt.pauses.holds(p.Name)
	if err := rt.pauses.add(p); err != nil {
		return err
	}
	rt.route() // the pause is in effect before the response
	rt.pauses.signal()
	var until slog.Attr // handlers omit an empty attribute
	if !p.Until.IsZero() {
		until = slog.Time("until", p.Until)
	}
	r.ChangeLog().Info("paused by request", slog.String("kind", p.Kind), slog.String("name", p.Name), slog.String("by", p.By), slog.String("why", p.Why), until)
	return admin.WriteJSON(w, p)
}

func (rt *Router) serveResume(w http.ResponseWriter, r *admin.Request) error {
	c, err := readPause(r)
	if err != nil {
		return err
	}
	err = rt.pauses.remove(c.Kind, c.Name)
	if err != nil && !errors.Is(err, httpapi.ErrNotFound) {
		return err
	}
	if wasHeld := rt.resumeRestored(c); err != nil && !wasHeld {
		return err
	}
	rt.route()
	rt.pauses.signal()
	r.ChangeLog().Info("resumed by request", "kind", c.Kind, "name", c.Name)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func readPause(r *admin.Request) (c httpapi.PauseChange, err error) {
	if err := r.Decode(&c); err != nil {
		return c, err
	}
	if !slices.Contains([]string{httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector}, c.Kind) {
		return c, httpapi.Problemf(httpapi.ErrInvalid, "the kind must be outbox, queue or collector, not %.40q", c.Kind)
	}
	if c.Name == "" {
		return c, httpapi.Problemf(httpapi.ErrInvalid, "the name of the %s is empty", c.Kind)
	}
	if max(len(c.By), len(c.Why)) > maxPauseText {
		return c, httpapi.Problemf(httpapi.ErrInvalid, "the fields by and why are limited to %d bytes each", maxPauseText)
	}
	return c, nil
}
