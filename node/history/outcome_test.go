package history

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestOutcomesFollowEachDeliveryAcrossSegments(t *testing.T) {
	retained, repeated := Event{Kind: Delivered, Retained: true}, Event{Kind: Delivered, Retained: true, Repeated: true}
	cases := []struct {
		events []Event
		want   int // the index of the first event's outcome
	}{
		{[]Event{retained}, 0},
		{[]Event{retained, repeated, {Kind: Received}}, 0},
		{[]Event{retained, {Kind: Processed, Queue: "c@other"}}, 0},
		{[]Event{retained, repeated, {Kind: Processed}}, 2},
		{[]Event{retained, {Kind: Failed}, repeated}, 1},
		{[]Event{retained, {Kind: Failed}, {Kind: Removed}}, 1},
		{[]Event{retained, {Kind: Failed}, {Kind: Processed}}, 2},
		{[]Event{retained, {Kind: Failed}, {Kind: Discarded}}, 2},
		{[]Event{retained, retained, {Kind: Processed}}, 1}, // the second publication was processed
		{[]Event{retained, {Kind: Delivered, Repeated: true}}, 1},
		{[]Event{retained, {Kind: Moved}}, 1},
		{[]Event{retained, {Kind: Failed}, retained}, 2}, // the dead letter was lost with its inbox
	}
	l, _ := mustOpen(t, t.TempDir(), 1<<20)
	at := func(step int) time.Time { return noon.Add(time.Duration(step) * time.Hour) }
	for step := range 3 {
		for i, c := range cases {
			if step < len(c.events) {
				e := c.events[step]
				if e.At, e.Name, e.ID = at(step), "a", fmt.Sprint(i); e.Queue == "" {
					e.Queue = "c@1"
				}
				l.Add([]Event{e})
			}
		}
		for range 100 { // fills a segment
			l.Record([]Event{{At: at(step), Kind: Moved, Name: fmt.Sprintf("%0900d", 0)}})
		}
	}
	deliveries := mustList(t, l, Selection{Until: at(1), Matches: everything}, 100).Events
	if len(deliveries) != len(cases) || l.files.count() < 3 {
		t.Fatalf("%d deliveries in %d segments", len(deliveries), l.files.count())
	}
	for i, got := range l.Outcomes(t.Context(), deliveries) {
		if c := cases[i]; got.Kind != c.events[c.want].Kind || !got.At.Equal(at(c.want)) {
			t.Errorf("case %d: got %+v, want event %d", i, got, c.want)
		}
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if got := l.Outcomes(ended, deliveries)[0]; got.Kind != "" {
		t.Errorf("a search that was cut short returned %+v", got)
	}
}

// In mode all, a file has the same id in all queues. So has a file for several clusters.
func TestOutcomeIgnoresTheOtherRecipientsOfAFile(t *testing.T) {
	l, _ := mustOpen(t, t.TempDir(), 1<<20)
	seq := 2 * uint64(time.Now().UnixMicro())
	for _, to := range []struct {
		seq   uint64
		queue string
	}{{seq | 1, "all@1"}, {seq | 1, "all@2"}, {seq, "c@3"}, {seq, "d@4"}} {
		l.Add([]Event{{At: noon, Kind: Delivered, Retained: true, Name: "a", ID: spool.ID{Epoch: 1, Seq: to.seq}.String(), Queue: to.queue}})
	}
	deliveries := mustList(t, l, Selection{Matches: everything}, 100).Events
	if got := l.Outcomes(t.Context(), deliveries); len(got) != 4 || !slices.Equal(got, deliveries) {
		t.Errorf("got %+v, want each delivery to be its own outcome", got)
	}
}
