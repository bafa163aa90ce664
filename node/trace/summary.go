package trace

import (
	"context"
	"errors"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// maxRecipients limits the steps from which a summary is counted.
const maxRecipients = 50_000

// summarize returns the summary of the latest file that an outbox of this node has claimed, or nil if the
// file has one collector or the search has found several names. If the search was cut short, summarize
// searches again for that file alone.
func (t *Tracer) summarize(ctx context.Context, s *Search, found history.Found, isCut bool) *httpapi.TraceSummary {
	var out *httpapi.TraceSummary
	for _, step := range s.steps { // oldest first
		if step.Step != httpapi.StepTaken {
			continue
		}
		if out != nil && out.Name != step.Name {
			return nil
		}
		out = &httpapi.TraceSummary{Name: step.Name, ID: step.ID, Taken: *step.At, Earlier: out != nil}
	}
	if out == nil {
		return nil
	}
	if isCut {
		var err error
		s = &Search{Wanted: outbox.ParseQuery(out.ID), limit: maxRecipients}
		found, err = t.cfg.History.Find(ctx, history.Query{Name: out.ID, Since: out.Taken, Limit: maxRecipients})
		s.Events = found.Events
		for _, l := range t.cfg.Locators {
			err = errors.Join(err, l.Locate(ctx, s))
		}
		out.Partial = err != nil || found.More || !found.Continue.IsZero()
	}
	if count(out, s); out.Total() < 2 {
		return nil
	}
	out.Partial = out.Partial || !t.cfg.History.Keeps() || found.Complete.After(out.Taken) ||
		slices.ContainsFunc(found.Gaps, func(g history.Gap) bool { return g.Until.IsZero() || g.Until.After(out.Taken) })
	return out
}

// count adds the collectors of the summary's file. A receipt is final, and the file's current location
// overrides its other events.
func count(out *httpapi.TraceSummary, s *Search) {
	states := map[string]string{} // by queue
	set := func(id, queue, state string) {
		if id == out.ID && queue != "" && states[queue] != httpapi.StepDelivered {
			states[queue] = state
		}
	}
	for _, e := range s.Events {
		switch e.Kind {
		case history.Delivered, history.Removed, history.Vanished, history.SetAside:
			set(e.ID, e.Queue, string(e.Kind))
		case history.Moved, history.Retried:
			set(e.ID, e.Queue, "")
		}
	}
	for _, step := range s.steps {
		if step.Now && (step.Step == httpapi.StepWaiting || step.Step == httpapi.StepSetAside) {
			set(step.ID, step.Queue, step.Step)
		}
	}
	for queue, state := range states {
		if state == httpapi.StepDelivered {
			out.Delivered++
		} else if state != "" {
			out.Missing = append(out.Missing, httpapi.Recipient{Queue: queue, Step: state})
		}
	}
	slices.SortFunc(out.Missing, func(a, b httpapi.Recipient) int { return httpapi.CompareNames(a.Queue, b.Queue) })
}
