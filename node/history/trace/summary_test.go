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

// The file moves from the unassigned queue to a collector's, and is later loaded again for a stand-in.
// Its claim time is then an estimate.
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

func TestSummaryFollowsAFileToAStandInAndThroughAMove(t *testing.T) {
	t.Parallel()
	taken := time.Now().Add(time.Minute)
	id := func(epoch, later uint64) string {
		return spool.ID{Epoch: epoch, Seq: 2 * (uint64(taken.UnixMicro()) + later)}.String()
	}
	own, atStandIn, moved := id(1, 0), id(9, 0), id(1, 5)
	events := []history.Event{
		{Kind: history.Delivered, Retained: true, ID: own, Queue: "c@lost"},
		{Kind: history.Delivered, Retained: true, ID: own, Queue: "d@lost"},
		{Kind: history.Delivered, Retained: true, ID: atStandIn, Queue: "c@stand-in"},
		{Kind: history.Processed, ID: atStandIn, Queue: "c@stand-in"},
		{Kind: history.Moved, ID: moved, FormerID: own, Queue: "d@lost", To: "d@new"},
		{Kind: history.Delivered, Retained: true, ID: moved, Queue: "d@new"},
	}
	for i := range events {
		events[i].At, events[i].Taken, events[i].Name, events[i].Spool = taken, taken, "a", "out"
	}
	events[len(events)-1].Taken = taken.Add(time.Millisecond) // an estimate
	tracer := newTracer(t, events, locatorFunc(func(context.Context, *Search) error { return nil }))
	got := tracer.Trace(t.Context(), "a", time.Time{}).Summary
	if got == nil || got.Earlier || got.Delivered != 2 || got.Processed != 1 || len(got.Unprocessed) != 1 || got.Unprocessed[0].Queue != "d@new" {
		t.Errorf("got %+v", got)
	}
	var steps []string
	for _, step := range tracer.Trace(t.Context(), own, time.Time{}).Steps {
		steps = append(steps, step.Step)
	}
	if want := "[taken delivered delivered delivered processed moved]"; fmt.Sprint(steps) != want {
		t.Errorf("the trace of the first id has %s, want %s", steps, want)
	}
}
