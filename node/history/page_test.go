package history

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func everything(Event) bool { return true }

// mustList reads all pages, and returns them as one.
func mustList(t *testing.T, l *Log, sel Selection, limit int) (all Page) {
	t.Helper()
	for {
		page, err := l.Deliveries(t.Context(), sel, all.Next, limit)
		if err != nil || len(page.Events) > limit {
			t.Fatalf("%d events, %v", len(page.Events), err)
		}
		page.Events, page.Gaps = append(all.Events, page.Events...), append(all.Gaps, page.Gaps...)
		if all = page; all.Next == "" {
			return all
		}
	}
}

// addSeconds adds n deliveries, one per second from noon, named by their numbers.
func addSeconds(t *testing.T, l *Log, n int) {
	t.Helper()
	for i := range n {
		at := noon.Add(time.Duration(i) * time.Second)
		l.Add([]Event{{At: at, Kind: Delivered, Name: fmt.Sprint(i)}, {At: at, Kind: Moved, Name: "other"}})
		if i%10 == 0 {
			if err := l.flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestPagesListEachDeliveryOfAPeriodOnce(t *testing.T) {
	l, _ := mustOpen(t, t.TempDir(), 128<<10)
	addSeconds(t, l, 300)
	got := mustList(t, l, Selection{Since: noon.Add(10 * time.Second), Until: noon.Add(290 * time.Second), Matches: everything}, 7)
	if len(got.Events) != 280 || l.files.count() < 3 {
		t.Fatalf("%d events from %d segments", len(got.Events), l.files.count())
	}
	for i, e := range got.Events {
		if e.Name != fmt.Sprint(10+i) {
			t.Fatalf("event %d is %+v", i, e)
		}
	}
	if _, err := l.Deliveries(t.Context(), Selection{Matches: everything}, "../x", 1); !errors.Is(err, ErrCursor) {
		t.Errorf("got %v, want ErrCursor", err)
	}
}

func TestPageReportsEventsRemovedDuringTheListing(t *testing.T) {
	l, _ := mustOpen(t, t.TempDir(), 32<<10)
	addSeconds(t, l, 5)
	first, err := l.Deliveries(t.Context(), Selection{Matches: everything}, "", 1)
	addSeconds(t, l, 500)
	next, nextErr := l.Deliveries(t.Context(), Selection{Matches: everything}, first.Next, 1)
	if err != nil || nextErr != nil || first.Overtaken || !next.Overtaken {
		t.Errorf("%+v, %v; %+v, %v", first, err, next, nextErr)
	}
}

// The segment has the form that version 0.3.0 wrote, with a torn line and dropped events.
func TestSegmentOfAnEarlierReleaseIsListed(t *testing.T) {
	dir := t.TempDir()
	nodetest.MustWrite(t, filepath.Join(dir, "00000007.log"), `{"history":1}
{"at":"2026-07-01T12:00:00.000001Z","event":"received","name":"a","queue":"c@c1","size":1}
{"at":"2026-07-01T12:00:01.000000Z","event":"deliv
{"at":"2026-07-01T12:00:09.000000Z","event":"missed","size":4}
{"at":"2026-07-01T12:30:00.000000Z","event":"received","name":"c","queue":"c@c1","size":1}
{"at":"2026-07-01T13:00:00.000000Z","event":"missed","size":100}
`)
	l, _ := mustOpen(t, dir, 1<<20)
	l.Add([]Event{event("b")})
	got := mustList(t, l, Selection{Until: noon.Add(5 * time.Second), Matches: everything}, 10)
	if len(got.Events) != 2 || got.Events[0].Name != "a" || !got.CompleteSince.Equal(noon) || DroppedEvents(got.Gaps) != 4 {
		t.Errorf("%+v", got)
	}
}

func TestEventsExpireAndThePeriodStaysCovered(t *testing.T) {
	const day, keep = 24 * time.Hour, 10 * 24 * time.Hour
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l, _ := mustOpen(t, dir, 1<<20, func(c *Config) { c.Keep = keep })
		list := func() Page { return mustList(t, l, Selection{Matches: everything}, 10) }
		if got := list(); !got.CompleteSince.Equal(time.Now()) {
			t.Errorf("a new history is complete since %s", got.CompleteSince)
		}
		for _, name := range []string{"old", "new"} {
			l.Add([]Event{{At: time.Now(), Kind: Received, Name: name}})
			list()
			numbers := l.files.all() // the file system does not use the bubble's clock
			if err := os.Chtimes(l.files.path(numbers[len(numbers)-1].number), time.Now(), time.Now()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(6 * day)
		}
		if got := list(); len(got.Events) != 1 || got.Events[0].Name != "new" || time.Since(got.CompleteSince) < keep {
			t.Errorf("after 12 days: %+v", got)
		}
		time.Sleep(6 * day)
		if got := list(); len(got.Events) != 0 || got.CompleteSince.IsZero() || time.Since(got.CompleteSince) < keep {
			t.Errorf("after 18 days: %+v", got)
		}
	})
}
