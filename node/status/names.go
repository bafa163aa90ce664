package status

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
)

// This file adds the names of collectors to responses. Issues and snapshots keep the ids.

func (r *Reporter) collectorNames() httpapi.CollectorNames {
	if r.cfg.CollectorNames == nil {
		return httpapi.CollectorNames{}
	}
	return r.cfg.CollectorNames().For(r.cfg.Name)
}

func (r *Reporter) nameStatus(st *httpapi.Status) {
	if st.Reason == "" && st.Why == "" && len(st.Warnings)+len(st.Pauses) == 0 {
		return
	}
	names := r.collectorNames()
	st.Reason, st.Why, st.Remedy = names.InText(st.Reason), names.InText(st.Why), names.InText(st.Remedy)
	for i, warning := range st.Warnings {
		st.Warnings[i] = names.InText(warning)
	}
	for i, p := range st.Pauses {
		switch p.Kind {
		case httpapi.PauseCollector:
			st.Pauses[i].CollectorName = names.Name(p.Name)
		case httpapi.PauseQueue:
			st.Pauses[i].CollectorName = names.OfQueue(p.Name)
		}
	}
}

// nameQueues names the queues of one outbox, and sorts them by name.
func nameQueues(names httpapi.CollectorNames, queues []httpapi.Queue) []httpapi.Queue {
	for i := range queues {
		q := &queues[i]
		q.CollectorName, q.Reason, q.Remedy = names.OfQueue(q.Queue), names.InText(q.Reason), names.InText(q.Remedy)
		q.Retained.Remedy, q.Retained.StandIns = names.InText(q.Retained.Remedy), names.InText(q.Retained.StandIns)
	}
	slices.SortStableFunc(queues, func(a, b httpapi.Queue) int { return httpapi.CompareNames(a.Label(), b.Label()) })
	return queues
}

// NameOf returns the name of the collector of a queue or inbox, or "".
func (s *Snapshot) NameOf(p health.Subject) string {
	switch string(p.Kind) {
	case httpapi.SourceQueue:
		return s.Names().OfQueue(p.Name)
	case string(httpapi.KindInbox):
		return s.Names().Name(p.Name)
	}
	return ""
}

// Names returns the names of the collectors. They are looked up on first use, because most snapshots have
// no problem.
func (s *Snapshot) Names() httpapi.CollectorNames {
	if s.CollectorNames == nil {
		return httpapi.CollectorNames{}
	}
	return s.CollectorNames()
}

// named returns a problem as the log shows it.
func (s *Snapshot) named(p Problem) Problem {
	p.Name, p.Reason, p.Remedy = cmp.Or(s.NameOf(p.Subject), p.Name), s.Names().InText(p.Reason), s.Names().InText(p.Remedy)
	return p
}
