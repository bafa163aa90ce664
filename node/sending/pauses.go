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
	"github.com/bucket-relay/bucket-relay/spool/await"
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
			httpapi.ErrNotFound, httpapi.PauseNoun(kind), message.Subject{Kind: message.Kind(kind), ID: names[0]}, message.ThisNode())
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

// maxPauseText limits By and Why, in bytes each.
const maxPauseText = 500

// servePause durably starts the pauses that a name selects.
func (rt *Router) servePause(w http.ResponseWriter, r *admin.Request) error {
	c, err := readPause(r)
	if err != nil {
		return err
	}
	model := httpapi.Pause{
		Kind:  c.Kind,
		Name:  c.Name,
		By:    cmp.Or(c.By, r.RemoteAddr),
		Why:   c.Why,
		Since: time.Now().UTC().Truncate(time.Second),
	}
	if c.For != "" {
		d, err := time.ParseDuration(c.For)
		if err != nil || d <= 0 {
			return httpapi.Problemf(httpapi.ErrInvalid, "for %.40q: want a positive duration such as 2h", c.For)
		}
		model.Until = time.Now().UTC().Add(d).Truncate(time.Millisecond)
	}
	targets := rt.pauseTargets()
	all, isEffective, err := targets.expand(model)
	if err != nil {
		return err
	}
	if err := rt.pauses.add(all...); err != nil {
		return err
	}
	rt.route() // the pause is in effect before the response
	await.Signal(rt.pauses.changed)
	var until slog.Attr // handlers omit an empty attribute
	if !model.Until.IsZero() {
		until = slog.Time("until", model.Until)
	}
	for i, p := range all {
		all[i].CollectorName = p.CollectorNameIn(targets.catalog.CollectorNames)
		r.ChangeLog().Info("paused by request",
			slog.String("kind", p.Kind), slog.String("name", p.Name), slog.String("by", p.By), slog.String("why", p.Why), until)
	}
	paused := httpapi.Paused{Pause: all[0], Others: all[1:]}
	if !isEffective {
		paused.Warning = r.Render(whyPauseStopsNoFiles(all[0]))
	}
	return admin.WriteJSON(w, paused)
}

// serveResume durably ends the pauses that a name selects.
func (rt *Router) serveResume(w http.ResponseWriter, r *admin.Request) error {
	c, err := readPause(r)
	if err != nil {
		return err
	}
	names, err := rt.catalog().ResumeNames(c.Kind, c.Name, rt.pauses.all())
	if err != nil {
		return httpapi.Problemf(httpapi.ErrInvalid, "%v", err)
	}
	ended, _ := rt.pauses.get(c.Kind, c.Name)
	err = rt.pauses.remove(c.Kind, names)
	if err != nil && !errors.Is(err, httpapi.ErrNotFound) {
		return err
	}
	if wasHeld := rt.resumeRestored(c, ended); err != nil && !wasHeld {
		return err
	}
	rt.route()
	await.Signal(rt.pauses.changed)
	for _, name := range names {
		r.ChangeLog().Info("resumed by request", "kind", c.Kind, "name", name)
	}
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
		return c, httpapi.Problemf(httpapi.ErrInvalid, "the name of the %s is empty", httpapi.PauseNoun(c.Kind))
	}
	if max(len(c.By), len(c.Why)) > maxPauseText {
		return c, httpapi.Problemf(httpapi.ErrInvalid, "the fields by and why are limited to %d bytes each", maxPauseText)
	}
	return c, nil
}

// catalog returns the resolver for names. Without [Config.Catalog], it knows only the ids in the table.
func (rt *Router) catalog() httpapi.Catalog {
	if rt.node.Catalog != nil {
		return rt.node.Catalog()
	}
	table, _ := rt.network.Table()
	return httpapi.NewCatalog(table, httpapi.CollectorNames{})
}

// pauseTargets is a snapshot of everything that a pause on this node can name. The lists have the names of queues.
type pauseTargets struct {
	rt       *Router
	catalog  httpapi.Catalog
	known    []string // the collectors and unassigned queues of the table, and the existing queues
	existing []string // see Exists
	routed   []string // the rules can select the collector
	used     []string // the queue has files, or can get some
}

func (rt *Router) pauseTargets() pauseTargets {
	t := pauseTargets{rt: rt, catalog: rt.catalog()}
	table, _ := rt.network.Table()
	roles := rt.dirs.roles()
	for _, r := range roles {
		for _, q := range r.uploader.Status() {
			t.addQueue(q, table.Clusters[q.Cluster].Mode)
		}
	}
	t.known = slices.Concat(t.catalog.Registered, t.existing)
	for name := range table.Clusters {
		t.known = append(t.known, httpapi.QueueName(string(name), ""))
	}
	if len(rt.dirs.views(statePending)) > 0 { // an outbox that is not open yet may have files for any queue
		t.used = t.known
	}
	return t
}

func (t *pauseTargets) addQueue(q delivery.QueueStatus, mode fsm.Mode) {
	if isVisible(q) {
		t.existing = append(t.existing, q.Name)
	}
	if q.Depth.Files+q.Retained.Files > 0 || q.Depth.AtLeast {
		t.used = append(t.used, q.Name)
	}
	if !q.Routed || q.State == delivery.StateGone {
		return
	}
	t.routed = append(t.routed, q.Name)
	t.used = append(t.used, q.Name)
	if mode == fsm.ModeOne && !q.Ordered { // only such files pass through the unassigned queue
		t.used = append(t.used, httpapi.QueueName(string(q.Cluster), ""))
	}
}

// expand returns a copy of model for each target that its name selects, and that would stop files. If no target would,
// it returns them all, because a later rule or outbox may use them. It returns at least one pause, or an error.
func (t pauseTargets) expand(model httpapi.Pause) (_ []httpapi.Pause, isEffective bool, _ error) {
	names, err := t.catalog.PauseNames(model.Kind, model.Name, t.existing, t.routed)
	if err != nil {
		return nil, false, httpapi.Problemf(httpapi.ErrInvalid, "%v", err)
	}
	var effective, idle []httpapi.Pause
	for _, name := range names {
		p := model
		p.Name = name
		p.Unrouted = p.Kind == httpapi.PauseOutbox && t.rt.pauses.holds(name)
		p.Inbox = p.Kind == httpapi.PauseCollector && t.rt.node.HasCollector != nil && t.rt.node.HasCollector(fsm.CollectorID(name))
		switch {
		case p.Inbox || t.isOutbox(p) || namesQueue(p, t.used):
			effective = append(effective, p)
		case namesQueue(p, t.known):
			idle = append(idle, p)
		}
	}
	if len(effective) > 0 {
		return effective, true, nil
	}
	if len(idle) > 0 {
		return idle, false, nil
	}
	return nil, false, httpapi.Problemf(httpapi.ErrNotFound, "%s has no %s %s; %s and %s show the names",
		message.ThisNode(), model.Kind, names[0], message.Run("spools"), message.Run("queue ls"))
}

func (t pauseTargets) isOutbox(p httpapi.Pause) bool {
	return p.Kind == httpapi.PauseOutbox && slices.ContainsFunc(t.rt.dirs.roles(), func(r *role) bool { return r.cfg.Name == p.Name })
}

// namesQueue reports whether a pause names one of the queues, or the collector of one.
func namesQueue(p httpapi.Pause, queues []string) bool {
	return slices.ContainsFunc(queues, func(queue string) bool {
		if p.Kind == httpapi.PauseCollector {
			_, id, _ := httpapi.CutQueueName(queue)
			return id == p.Name
		}
		return p.Kind == httpapi.PauseQueue && queue == p.Name
	})
}

// whyPauseStopsNoFiles returns the warning for a pause of a collector or queue to which this node sends nothing.
func whyPauseStopsNoFiles(p httpapi.Pause) message.Text {
	id := p.Name
	if p.Kind == httpapi.PauseQueue {
		_, id, _ = httpapi.CutQueueName(p.Name)
	}
	if id == "" {
		return message.Format("the pause stops no files, because no outbox of %s uses the queue %s; pause an outbox or an inbox instead",
			message.ThisNode(), message.Queue(p.Name))
	}
	atInbox := message.RunAtCollector(id, "pause", message.Word(httpapi.PauseCollector), message.CollectorID(id))
	return message.Format("the pause stops no files, because no outbox of %s sends to %s; to stop all senders, run %s",
		message.ThisNode(), message.Collector(id, ""), atInbox)
}
