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
