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
	count(out, s)
	if out.Total() < 2 {
		return nil
	}
	out.Partial = out.Partial || !t.cfg.History.Keeps() || found.Complete.After(out.Taken) ||
		slices.ContainsFunc(found.Gaps, func(g history.Gap) bool { return g.Until.IsZero() || g.Until.After(out.Taken) })
	return out
}

// count adds the collectors of the summary's file.
func count(out *httpapi.TraceSummary, s *Search) {
	for _, r := range recipientsOf(out.ID, s) {
		switch r.Step {
		case "":
		case httpapi.StepDelivered:
			out.Delivered++
		case httpapi.StepProcessed:
			out.Delivered++
			out.Processed++
		case httpapi.StepRetained, httpapi.StepFailed, httpapi.StepDiscarded:
			out.Delivered++
			out.Unprocessed = append(out.Unprocessed, r)
		default:
			out.Missing = append(out.Missing, r)
		}
	}
	byQueue := func(a, b httpapi.Recipient) int { return httpapi.CompareNames(a.Queue, b.Queue) }
	slices.SortFunc(out.Missing, byQueue)
	slices.SortFunc(out.Unprocessed, byQueue)
}

// recipients holds the state of one file in each of its queue entries. The step is empty if the file has gone to
// another queue.
type recipients map[history.Entry]httpapi.Recipient

// recipientsOf returns the states of a file, which it follows to stand-ins and through recorded moves. Its current
// location overrides its events, unless they are final.
func recipientsOf(id string, s *Search) recipients {
	all := recipients{}
	isFile := map[history.Claim]bool{history.ClaimOf(id): true}
	for _, e := range s.Events {
		if entry := e.Entry(); isFile[entry.Claim] {
			all.addEvent(entry, e)
			isFile[history.ClaimOf(e.ID)] = true
		}
	}
	for _, step := range s.steps {
		switch entry := history.EntryOf(step.ID, step.Queue); {
		case !step.Now || !isFile[entry.Claim]:
		case step.Step == httpapi.StepRetained && step.Outcome != httpapi.OutcomePending:
			all.set(entry, step.Queue, step.Outcome, step.Reason) // the other outcomes have steps of the same names
		case step.Step == httpapi.StepWaiting && step.Retained && all[entry].Step != "": // the last answer still counts
		case step.Step == httpapi.StepRetained || step.Step == httpapi.StepWaiting || step.Step == httpapi.StepSetAside:
			all.set(entry, step.Queue, step.Step, "")
		}
	}
	return all
}

func (all recipients) addEvent(entry history.Entry, e history.Event) {
	switch e.Kind {
	case history.Delivered:
		if !e.Retained {
			all.set(entry, e.Queue, httpapi.StepDelivered, "")
		} else if old := all[entry]; !e.Repeated || old.Step != httpapi.StepFailed || old.Queue != e.Queue {
			all.set(entry, e.Queue, httpapi.StepRetained, "")
		}
	case history.Failed:
		all.set(entry, e.Queue, httpapi.StepFailed, e.Reason)
	case history.Processed, history.Discarded, history.Removed, history.Vanished, history.SetAside:
		all.set(entry, e.Queue, string(e.Kind), "")
	case history.Moved, history.Retried:
		all.set(entry, e.Queue, "", "")
	}
}

// set changes a state unless it is final. The receipt of a retained file is not final, because the inbox may lose it.
func (all recipients) set(entry history.Entry, queue, step, reason string) {
	if old := all[entry].Step; queue != "" && old != httpapi.StepDelivered && old != httpapi.StepProcessed && old != httpapi.StepDiscarded {
		all[entry] = httpapi.Recipient{Queue: queue, Step: step, Reason: reason}
	}
}
