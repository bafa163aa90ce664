package outbox

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// outboxWithDeadLetter creates an outbox with one dead letter.
func outboxWithDeadLetter(t *testing.T, name string, reason Reason) (outboxDir, *Outbox, Item) {
	t.Helper()
	d := newOutboxDir(t)
	d.write(name, "text")
	o := d.mustOpen()
	it := mustPick(t, o, 1)[0]
	mustSetAside(t, mustQueue(t, o, testQueue), reason, it)
	return d, o, it
}

func mustSetAside(t *testing.T, q *Queue, reason Reason, items ...Item) {
	t.Helper()
	left, err := q.DeadLetter(t.Context(), items, slices.Repeat([]Reason{reason}, len(items)))
	if err != nil || len(left) > 0 {
		t.Fatalf("left %v: %v", itemNames(left), err)
	}
}

func mustListDead(t *testing.T, o *Outbox) []Dead {
	t.Helper()
	var ds []Dead
	if err := o.DeadLetters().Each(t.Context(), AllDead, func(d Dead) error { ds = append(ds, d); return nil }); err != nil {
		t.Fatal(err)
	}
	return ds
}

func anyDead(Dead) bool { return true }

func mustRetry(t *testing.T, o *Outbox, n int) {
	t.Helper()
	if done, err := o.DeadLetters().Retry(t.Context(), AllDead, anyDead); done != n || err != nil {
		t.Fatalf("retried %d, want %d: %v", done, n, err)
	}
}

func TestDeadLettersKeepTheirReason(t *testing.T) {
	for _, name := range []string{"a", "a.json", "a-why.b", "-why.a", strings.Repeat("n", 195) + ".json"} {
		t.Run(name[:min(20, len(name))], func(t *testing.T) {
			reason := Reason{Code: "bad-name", Reason: "no such luck", Cluster: "c", Collector: "x", Attempts: 3, At: time.Unix(5, 0).UTC()}
			d, o, it := outboxWithDeadLetter(t, name, reason)
			all := []Dead{{ID: it.ID, Name: name, Queue: testQueue, Size: 4, Reason: reason}}
			for range 2 {
				if diff := cmp.Diff(all, mustListDead(t, o), cmpopts.IgnoreUnexported(Dead{})); diff != "" {
					t.Error(diff)
				}
				if s := o.Stats(); s.Dead != 1 || s.Claimed != 0 {
					t.Errorf("stats %+v", s)
				}
				mustClose(t, o)
				o = d.mustOpen()
			}
			if !isSettled(mustQueue(t, o, testQueue), it) {
				t.Error("the watermark has not passed the dead letter")
			}
			for _, n := range []int{1, 0} {
				if done, err := o.DeadLetters().Remove(t.Context(), AllDead, anyDead); done != n || err != nil {
					t.Errorf("removed %d, want %d: %v", done, n, err)
				}
			}
			want(t, "dead", o.Stats().Dead, 0)
			want(t, "left", d.names(".relay", "dead", testQueue), []string(nil))
			mustClose(t, o)
			d.mustOpen()
			want(t, "directories of dead letters", d.names(".relay", "dead"), []string(nil))
		})
	}
}

// A listing contains every dead letter whose timestamp precedes it. Removing the dead letters up to
// the time of a listing therefore removes only listed ones.
func TestListingWaitsForConcurrentSetAside(t *testing.T) {
	_, o, _ := outboxWithDeadLetter(t, "a", Reason{})
	if at := mustListDead(t, o)[0].Reason.At; at.IsZero() {
		t.Error("the dead letter has no timestamp")
	}
	o.dead.setAsideMu.RLock() // simulates a DeadLetter in progress
	listed := make(chan error)
	go func() { listed <- o.DeadLetters().Each(t.Context(), AllDead, func(Dead) error { return nil }) }()
	select {
	case err := <-listed:
		t.Fatalf("the listing did not wait for SetAside: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	o.dead.setAsideMu.RUnlock()
	if err := <-listed; err != nil {
		t.Error(err)
	}
}

// A shared file that remains only as a dead letter does not count as claimed.
func TestSharedDeadLetterIsNotCountedAsClaimed(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a", "a")
	d.write("b", "b")
	o := d.mustOpen(mode(intake.Rename)) // both are ready at once
	items := mustPickWith(t, o, 4, func(intake.File) intake.File { return routeTo("c@x", "c@y") })[:2]
	mustFinishIn(t, mustQueue(t, o, "c@x"), items...)
	mustSetAside(t, mustQueue(t, o, "c@y"), Reason{Code: "too-large"}, items[0])
	if s := o.Stats(); s.Dead != 1 || s.Claimed != 1 {
		t.Errorf("stats %+v", s)
	}
}

func TestSetAsideWithCanceledContextReturnsItems(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a", "a")
	o := d.mustOpen()
	items := mustPick(t, o, 1)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	left, err := mustQueue(t, o, testQueue).DeadLetter(ctx, items, []Reason{{Code: "x"}})
	if !errors.Is(err, context.Canceled) || len(left) != 1 {
		t.Errorf("left %v: %v", itemNames(left), err)
	}
	if s := o.Stats(); s.Dead != 0 || s.Claimed != 1 {
		t.Errorf("stats %+v", s)
	}
}

func TestEachDeadStopsAtVisitorError(t *testing.T) {
	d := newOutboxDir(t)
	for _, name := range []string{"a", "b", "c"} {
		d.write(name, name)
	}
	o := d.mustOpen()
	mustSetAside(t, mustQueue(t, o, testQueue), Reason{Code: "x"}, mustPick(t, o, 3)...)
	errEnough, seen := errors.New("enough"), 0
	err := o.DeadLetters().Each(t.Context(), AllDead, func(Dead) error {
		if seen++; seen == 2 {
			return errEnough
		}
		return nil
	})
	if !errors.Is(err, errEnough) || seen != 2 {
		t.Errorf("%d, %v", seen, err)
	}
}

func TestRetryReturnsFileToItsQueue(t *testing.T) {
	d, o, it := outboxWithDeadLetter(t, "a", Reason{Code: "max-age"})
	mustRetry(t, o, 1)
	again := mustPick(t, o, 1)[0]
	if again.ID.Seq <= it.ID.Seq || mustRead(t, o, again) != "text" {
		t.Errorf("retried as %+v", again)
	}
	if !again.AgedFrom.After(it.AgedFrom) {
		t.Error("the retry did not reset the file's age, so it would be dead-lettered again")
	}
	want(t, "dead after the retry", d.names(".relay", "dead", testQueue), []string(nil))
	want(t, "dead", o.Stats().Dead, 0)
	mustRetry(t, o, 0)
	mustFinish(t, o, again)
}

// wantNotArchivedYet checks that a shared file is not archived before its last delivery. Without queue links, the first
// delivered copy is archived, and the later copies are removed.
func wantNotArchivedYet(t *testing.T, o *Outbox, archive outboxDir) {
	t.Helper()
	if !o.links.unsupported {
		want(t, "archive", archive.names(), []string(nil))
	}
}

func TestRetrySkipsCollectorsThatHaveTheFile(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	d.write("a", "text")
	o := d.mustOpen(func(c *Config) { c.Archive = archive.path })
	queues := []*Queue{mustQueue(t, o, "c@x"), mustQueue(t, o, "c@y"), mustQueue(t, o, "c@z")}
	items := mustPickWith(t, o, 3, func(intake.File) intake.File { return routeTo("c@x", "c@y", "c@z") })
	for _, it := range items {
		if it.queue == queues[0] {
			mustFinishIn(t, it.queue, it)
		} else {
			mustSetAside(t, it.queue, Reason{Code: "x"}, it)
		}
	}
	want(t, "dead letters", len(mustListDead(t, o)), 2)
	if s := o.Stats(); s.Dead != 2 {
		t.Errorf("stats %+v", s)
	}
	mustRetry(t, o, 2)
	for i, n := range []int{0, 1, 1} {
		got, err := queues[i].Dequeue(t.Context(), 2)
		if err != nil || len(got) != n {
			t.Fatalf("%s has %v, %v", queues[i].Name(), itemNames(got), err)
		}
		if n == 0 {
			continue
		}
		wantNotArchivedYet(t, o, archive)
		want(t, "text", mustReadIn(t, queues[i], got[0]), "text")
		mustFinishIn(t, queues[i], got...)
	}
	want(t, "archive", archive.names(), []string{"a"})
	want(t, "shared files", d.names(".relay", "shared"), []string(nil))
}

func TestMissingReasonFileIsReported(t *testing.T) {
	d, o, it := outboxWithDeadLetter(t, "a", Reason{Code: "x"})
	d.remove(".relay", "dead", testQueue, reasonName(it.ID, "a"))
	if ds := mustListDead(t, o); len(ds) != 1 || ds[0].Reason.Reason == "" {
		t.Errorf("listed as %+v", ds)
	}
	mustRetry(t, o, 1) // the directory identifies the recipient
}

func TestOpenRemovesOrphanedReason(t *testing.T) {
	d, o, it := outboxWithDeadLetter(t, "a.json", Reason{Code: "x"})
	mustClose(t, o)
	// Simulate a crash between B1 and B2.
	d.mkdir(".relay", "queues", testQueue)
	d.rename(filepath.Join(".relay", "dead", testQueue, it.fileName()), filepath.Join(".relay", "queues", testQueue, it.fileName()))
	o = d.mustOpen()
	want(t, "dead", d.names(".relay", "dead", testQueue), []string(nil))
	want(t, "dead", o.Stats().Dead, 0)
	if items := mustTake(t, o); len(items) != 1 || items[0].ID != it.ID {
		t.Errorf("in the queue: %v", items)
	}
}
