package trace

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
)

// waitingAt locates a file in the queues of the collectors first to last.
func waitingAt(id spool.ID, taken time.Time, first, last int) Locator {
	return locatorFunc(func(_ context.Context, s *Search) error {
		for i := first; i <= last && s.Wanted.Matches(id, "a"); i++ {
			step := httpapi.Step{Now: true, Step: httpapi.StepWaiting, At: &taken, Name: "a", ID: id.String(), Spool: "out", Queue: fmt.Sprint("c@", i)}
			s.AddClaim(step, taken)
			if s.Add(step); s.CheckLimit() != nil {
				return s.CheckLimit()
			}
		}
		return nil
	})
}

func TestSummaryCountsAllCollectorsOfTheLatestFile(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ delivered, waiting int }{{3, 2}, {998, 2}, {2, 998}, {700, 700}} {
		earlier, latest, taken := spool.ID{Epoch: 1, Seq: 1}, spool.ID{Epoch: 1, Seq: 2}, time.Now().Add(time.Minute)
		event := func(kind history.Kind, id spool.ID, taken time.Time, queue string) history.Event {
			return history.Event{At: taken, Taken: taken, Kind: kind, Name: "a", ID: id.String(), Spool: "out", Queue: queue}
		}
		events := []history.Event{
			event(history.Delivered, earlier, taken.Add(-time.Second), "c@earlier"),
			event(history.Moved, latest, taken, "c@moved"), event(history.Removed, latest, taken, "c@removed"),
		}
		for i := range c.delivered {
			events = append(events, event(history.Delivered, latest, taken, fmt.Sprint("c@", i)))
		}
		// The last collector with a receipt still has the file in its queue.
		tracer := newTracer(t, events, waitingAt(latest, taken, c.delivered-1, c.delivered+c.waiting-1))
		got := tracer.Trace(t.Context(), "a", time.Time{}).Summary
		if got == nil || got.ID != latest.String() || got.Delivered != c.delivered || len(got.Missing) != c.waiting+1 || got.Partial {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestSummaryAdmitsThatTheHistoryIsTooShort(t *testing.T) {
	t.Parallel()
	other := []history.Event{{At: time.Now(), Kind: history.Received, Name: "b"}}
	got := newTracer(t, other, waitingAt(spool.ID{Epoch: 1, Seq: 1}, time.Now().Add(-time.Hour), 1, 2)).Trace(t.Context(), "a", time.Time{})
	if got.Summary == nil || !got.Summary.Partial {
		t.Errorf("got %+v", got.Summary)
	}
}

func TestSummaryTellsTheOutcomeAtEachCollector(t *testing.T) {
	t.Parallel()
	id, taken := spool.ID{Epoch: 1, Seq: 1}, time.Now().Add(time.Minute)
	retained := history.Event{Kind: history.Delivered, Retained: true}
	repeated, failed := history.Event{Kind: history.Delivered, Retained: true, Repeated: true}, history.Event{Kind: history.Failed, Reason: "exit code 65"}
	pending := httpapi.Step{Step: httpapi.StepRetained, Outcome: httpapi.OutcomePending}
	var events []history.Event
	var steps []httpapi.Step
	for queue, c := range map[string]struct {
		events []history.Event
		now    httpapi.Step
	}{
		"plain":     {events: []history.Event{{Kind: history.Delivered}}},
		"done":      {[]history.Event{retained, repeated, {Kind: history.Processed}}, pending},
		"unread":    {[]history.Event{retained}, pending},
		"retried":   {[]history.Event{retained, failed}, pending},
		"restarted": {[]history.Event{retained, failed, repeated}, httpapi.Step{Step: httpapi.StepWaiting, Retained: true}},
		"removed":   {events: []history.Event{retained, failed, {Kind: history.Discarded}}},
		"moved":     {events: []history.Event{retained, {Kind: history.Moved}}},
	} {
		for _, e := range c.events {
			e.At, e.Taken, e.Name, e.ID, e.Spool, e.Queue = taken, taken, "a", id.String(), "out", queue
			events = append(events, e)
		}
		if c.now.Step != "" {
			c.now.Now, c.now.ID, c.now.Queue = true, id.String(), queue
			steps = append(steps, c.now)
		}
	}
	got := newTracer(t, events, locatorFunc(func(_ context.Context, s *Search) error {
		s.steps = append(s.steps, steps...)
		return nil
	})).Trace(t.Context(), "a", time.Time{}).Summary
	const want = "delivered to 6 of 6; processed at 1; failed at restarted (exit code 65); discarded at removed; not yet processed at retried and unread"
	if got == nil || got.Text(taken, 5) != want {
		t.Errorf("got %+v, want %s", got, want)
	}
}

// The file moves from the pool to a queue, and is later loaded again for a stand-in. Its claim time is then an estimate.
func TestFileThatFailsOverHasOneClaim(t *testing.T) {
	t.Parallel()
	s, taken := &Search{}, time.Now()
	claim := func(id spool.ID, at time.Time) {
		s.AddClaim(httpapi.Step{Name: "a", ID: id.String(), Spool: "out"}, at)
	}
	claim(spool.ID{Epoch: 1, Seq: 2}, taken)
	claim(spool.ID{Epoch: 1, Seq: 4}, taken)
	claim(spool.ID{Epoch: 9, Seq: 4}, taken.Add(time.Millisecond))
	if len(s.steps) != 1 {
		t.Errorf("steps %+v, want one", s.steps)
	}
	if claim(spool.ID{Epoch: 1, Seq: 6}, taken.Add(time.Second)); len(s.steps) != 2 {
		t.Errorf("steps %+v, want another for the next file of that name", s.steps)
	}
}
