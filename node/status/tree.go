package status

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
)

// This file joins the branches that the outboxes and inboxes have filled.

// Report returns the whole tree, for which it reads each part of the node once.
func (r *Reporter) Report() httpapi.Report {
	now := r.readRoles()
	s := r.read(now)
	spools := r.spools(now)
	s.View.NamedSpools(spools)
	return httpapi.Report{Status: s.Status, Spools: spools, Queues: r.queues(s.View, now.outboxes), Problems: r.problems(&s)}
}

// Spools returns the response to GET /v1/spools: the outboxes, then the inboxes.
func (r *Reporter) Spools() httpapi.Spools {
	spools := r.spools(r.readRoles())
	r.cfg.Viewer.View().NamedSpools(spools)
	return httpapi.Spools{Spools: spools}
}

// Queues returns the response to GET /v1/queues.
func (r *Reporter) Queues() httpapi.QueueList {
	return httpapi.QueueList{Queues: r.queues(r.cfg.Viewer.View(), r.cfg.Outboxes.Statuses())}
}

func (r *Reporter) queues(view display.View, outboxes []sending.Status) []httpapi.Queue {
	all := []httpapi.Queue{}
	for _, s := range outboxes {
		view.Queues(s.Listed)
		slices.SortStableFunc(s.Listed, func(a, b httpapi.Queue) int { return httpapi.CompareNames(a.Label(), b.Label()) })
		all = append(all, s.Listed...)
	}
	r.deductNights(all)
	return all
}

// spools gives each directory the condition of its worst issue. The conditions are not rendered.
func (r *Reporter) spools(now roles) []httpapi.Spool {
	spools := []httpapi.Spool{}
	add := func(s httpapi.Spool, issues ...health.Issue) {
		worst := r.worst(issues)
		s.SetCondition(worst.ForSpool())
		s.Source = string(worst.Kind)
		spools = append(spools, s)
	}
	for _, s := range now.outboxes {
		add(s.Spool, r.outboxIssues(s)...)
	}
	unregistered := r.unregisteredInboxes()
	for _, s := range now.inboxes {
		if issue, found := unregistered[s.Path]; found {
			s.Issues = append(s.Issues, issue.Issue)
			delete(unregistered, s.Path)
		}
		if s.Work != nil {
			s.Work.Outbox = outboxOf(s.Consumer, now.outboxes)
		}
		add(s.Spool, s.Issues...)
	}
	for _, path := range slices.Sorted(maps.Keys(unregistered)) { // their collectors do not listen, so they have no counts
		in := unregistered[path]
		add(httpapi.Spool{Name: string(in.id), Kind: httpapi.KindInbox, Path: path, State: in.Reason, Targets: []httpapi.Target{}}, in.Issue)
	}
	return spools
}

// outboxOf returns the name of the outbox in which a worker publishes its results, or "".
func outboxOf(worker receiving.EachStatus, outboxes []sending.Status) string {
	for _, o := range outboxes {
		dir := cmp.Or(o.Config.Copy, o.Path)
		if isWithin(worker.Serving.Out, dir) || isWithin(worker.Serving.RealOut, dir) {
			return o.Name
		}
	}
	return ""
}

func isWithin(path, dir string) bool {
	below, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(below)
}
