package trace

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

type locatorFunc func(context.Context, *Search) error

func (f locatorFunc) Locate(ctx context.Context, s *Search) error { return f(ctx, s) }

// newTracer returns the tracer of node n1, whose history has the given events.
func newTracer(t *testing.T, events []history.Event, locators ...Locator) *Tracer {
	t.Helper()
	log, err := history.Open(history.Config{Dir: t.TempDir(), LimitBytes: 1e6, FirstStart: true, FreeBytes: func() int64 { return 1e9 }, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := log.Close(); err != nil {
			t.Error(err)
		}
	})
	log.Add(events)
	return New(Config{
		Name: "n1", NodeID: "id1", History: log, Locators: locators,
		NodeNames:     func() map[string]string { return map[string]string{"id2": "n2"} },
		SenderAddress: func(string) string { return "192.0.2.7" },
	})
}

func TestTraceNamesTheSendersThatItCannotQuery(t *testing.T) {
	t.Parallel()
	var events []history.Event
	for i, sender := range []string{"id2", "stranger", "stranger"} {
		events = append(events, history.Event{At: time.Now(), Kind: history.Received, Name: "a", ID: fmt.Sprint(i), Spool: "c1", Peer: sender})
	}
	events = append(events, history.Event{At: time.Now(), Kind: history.Received, Name: "b", Spool: "c1", Peer: "another"})
	got := newTracer(t, events).Trace(t.Context(), "a", time.Time{})
	if len(got.Steps) != 3 || len(got.Nodes) != 2 || got.Nodes[0].Error != "" || got.Nodes[1].Name != "stranger" || !strings.HasSuffix(got.Nodes[1].Error, "192.0.2.7") {
		t.Errorf("got %+v", got)
	}
}

func TestFailedLocatorHidesNoOtherStep(t *testing.T) {
	t.Parallel()
	failing := locatorFunc(func(context.Context, *Search) error { return errors.New("the disk does not respond") })
	finding := locatorFunc(func(_ context.Context, s *Search) error {
		s.Add(httpapi.Step{Now: true, Step: httpapi.StepUnread, Name: s.Wanted.Name})
		return nil
	})
	got := newTracer(t, []history.Event{{At: time.Now(), Kind: history.Received, Name: "a", Spool: "c1"}}, failing, finding).Trace(t.Context(), "a", time.Time{})
	if len(got.Steps) != 2 || got.Steps[0].Step != httpapi.StepReceived || got.Steps[1].Node != "n1" || got.Nodes[0].Error != "the disk does not respond" {
		t.Errorf("got %+v", got)
	}
}

func TestPatternFindsFilesOnDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"a.csv", "b.json"} {
		nodetest.MustWrite(t, filepath.Join(dir, name), "")
	}
	for wanted, want := range map[string][]string{"*.csv": {"*.csv", "a.csv"}, "b.json": {"b.json"}} {
		s := Search{Wanted: outbox.ParseQuery(wanted)}
		if got, err := s.NamesIn(t.Context(), disk.Open, dir, false); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v, want %q", wanted, got, err, want)
		}
	}
}
