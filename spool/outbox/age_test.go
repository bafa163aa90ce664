package outbox

import (
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const testMaxAge = 32 * time.Hour // one age point per hour

// agingOutbox is an outbox that keeps only one file in memory, and whose AgeLoop runs.
type agingOutbox struct {
	*Outbox
	stop func()
}

func openAging(t *testing.T, d outboxDir) agingOutbox {
	o := d.mustOpen(func(c *Config) {
		c.Ready, c.MaxAge, c.Limits = intake.Rename, testMaxAge, Limits{Names: 1, Items: 1, Chunk: 8, Read: 8}
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { o.AgeLoop(ctx); close(done) }()
	return agingOutbox{o, func() { cancel(); <-done; mustClose(t, o) }}
}

// wantAges checks that no file counts as older than it is, or as more than an hour younger
// until it has expired.
func (o agingOutbox) wantAges(t *testing.T, ages ...time.Duration) {
	t.Helper()
	q := mustQueue(t, o.Outbox, testQueue)
	items, err := q.Dequeue(t.Context(), 100)
	if err != nil || len(items) != len(ages) {
		t.Fatalf("%d files, %v", len(items), err)
	}
	for i, it := range items {
		if got := time.Since(it.AgedFrom); got > ages[i] || got < min(ages[i]-time.Hour, testMaxAge) {
			t.Errorf("%s has an age of %s, want %s", it.Name, got, ages[i])
		}
	}
	q.Return(items...)
}

func TestAgeIgnoresACorrectedClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newOutboxDir(t)
		o := openAging(t, d)
		o.ids.now = func() time.Time { return time.Now().AddDate(0, 0, -40) }
		time.Sleep(2 * testMaxAge)
		mustClaim(t, d, o.Outbox, "a", 2)
		time.Sleep(3 * time.Hour)
		o.ids.now = time.Now
		o.wantAges(t, 3*time.Hour, 3*time.Hour)

		o.stop()
		o = openAging(t, d)
		o.wantAges(t, 3*time.Hour, 3*time.Hour)
		o.stop()
	})
}

// A device that restarts more often than MaxAge still expires its files.
func TestAgeIsTheRunningTimeOfAllRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newOutboxDir(t)
		var ages []time.Duration
		for _, prefix := range []string{"a", "b", "c", "d", "e"} {
			o := openAging(t, d)
			mustClaim(t, d, o.Outbox, prefix, 1)
			time.Sleep(10 * time.Hour)
			ages = append([]time.Duration{time.Duration(len(ages)+1) * 10 * time.Hour}, ages...)
			o.wantAges(t, ages...)
			o.stop()
			time.Sleep(14 * time.Hour)
		}
		if err := os.WriteFile(d.join(".relay", agesName), []byte("1 0 0 999999999999 00000000\n"), 0o640); err != nil {
			t.Fatal(err)
		}
		o := openAging(t, d)
		o.wantAges(t, 0, 0, 0, 0, 0)
		o.stop()
	})
}

// wantWaited checks the ages of a queue's files and of the queue, and returns the files without giving them back.
func wantWaited(t *testing.T, q *Queue, waited ...time.Duration) []Item {
	t.Helper()
	if _, err := q.Count(t.Context()); err != nil {
		t.Fatal(err)
	}
	oldest := time.Since(q.Depth().Oldest)
	items, err := q.Dequeue(t.Context(), 100)
	if err != nil || len(items) != len(waited) {
		t.Fatalf("%d files, %v", len(items), err)
	}
	var longest time.Duration
	for i, it := range items {
		longest = max(longest, waited[i])
		if got := time.Since(it.Since); (got - waited[i]).Abs() > time.Second {
			t.Errorf("%s has waited for %s, want %s", it.Name, got, waited[i])
		}
	}
	if inFlight := time.Since(q.Depth().Oldest); (oldest-longest).Abs() > time.Second || (inFlight-longest).Abs() > time.Second {
		t.Errorf("the oldest file has waited for %s, and for %s in flight, want %s", oldest, inFlight, longest)
	}
	return items
}

func TestAgeSurvivesMovesAndRestarts(t *testing.T) {
	const other = "c@other"
	for name, move := range map[string]func(*testing.T, *Outbox, []Item){
		"move": func(t *testing.T, o *Outbox, items []Item) {
			between, to := mustQueue(t, o, "c@"), mustQueue(t, o, other)
			to.Return(mustMove(t, between, to, mustMove(t, mustQueue(t, o, testQueue), between, items...)...)...)
		},
		"reroute": func(t *testing.T, o *Outbox, items []Item) {
			if _, _, err := o.Reroute(t.Context(), mustQueue(t, o, testQueue), items, func(intake.File) intake.File { return routeTo(other) }); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newOutboxDir(t)
				o := openAging(t, d)
				claim := func(name, queue string) []Item {
					d.moveIn(name, name)
					o.Rescan()
					return mustPickWith(t, o.Outbox, 1, func(intake.File) intake.File { return routeTo(queue) })
				}
				items := claim("a", testQueue)
				time.Sleep(2 * time.Hour)
				items = append(items, claim("b", testQueue)...)
				time.Sleep(2 * time.Hour)
				mustQueue(t, o.Outbox, other).Return(claim("before", other)...)
				move(t, o.Outbox, items)
				for range 2 {
					q := mustQueue(t, o.Outbox, other)
					items = wantWaited(t, q, 0, 4*time.Hour, 2*time.Hour)
					if age := time.Since(items[1].AgedFrom); age < 3*time.Hour || age > 4*time.Hour || time.Since(items[1].Arrived) > time.Second {
						t.Errorf("max_age has counted %s, and the file has arrived at %v", age, items[1].Arrived)
					}
					o.stop()
					o = openAging(t, d)
				}
				o.stop()
			})
		})
	}
}

func TestRetryKeepsTheAgeAndRestartsMaxAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newOutboxDir(t)
		o := openAging(t, d)
		d.moveIn("a", "a")
		o.Rescan()
		items := mustPick(t, o.Outbox, 1)
		time.Sleep(3 * time.Hour)
		q := mustQueue(t, o.Outbox, "c@other")
		if _, err := q.DeadLetter(t.Context(), mustMove(t, mustQueue(t, o.Outbox, testQueue), q, items...), make([]Reason, 1)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		o.stop()
		o = openAging(t, d)
		if n, err := o.dead.Retry(t.Context(), AllDead, func(Dead) bool { return true }); n != 1 {
			t.Fatal(n, err)
		}
		for range 2 {
			if age := time.Since(wantWaited(t, mustQueue(t, o.Outbox, "c@other"), 4*time.Hour)[0].AgedFrom); age > time.Second {
				t.Errorf("max_age has counted %s since the retry", age)
			}
			o.stop()
			o = openAging(t, d)
		}
		o.stop()
	})
}

func TestOriginsAreFewAndStoredWithoutAClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newOutboxDir(t)
		o := d.mustOpen(mode(intake.Rename))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go o.AgeLoop(ctx)
		from, to := mustQueue(t, o, testQueue), mustQueue(t, o, "c@other")
		pick := func(n int) []Item {
			for i := range n {
				d.moveIn(fmt.Sprint(i), "x")
			}
			o.Rescan()
			return mustPick(t, o, n)
		}
		wantStored := func(spans int) {
			t.Helper()
			time.Sleep(2 * originsDelay)
			text, _ := os.ReadFile(d.join(".relay", originsName))
			want(t, "stored spans", len(parseSpans(string(text))[spanGroup{to.name, o.ids.epoch}]), spans)
		}
		young := mustMove(t, from, to, pick(1)...)
		wantStored(0)
		mustFinishIn(t, to, young...)

		old := pick(20)
		time.Sleep(time.Hour)
		moved := mustMove(t, from, to, old[:10]...)
		between := pick(1) // a span must not cover its id
		moved = append(moved, mustMove(t, from, to, old[10:19]...)...)
		want(t, "origin of a new file", o.origins.of(to.name, between[0].key()).claimed == between[0].key(), true)
		wantStored(2)
		mustFinishIn(t, to, moved...)
		mustMove(t, from, from, old[19])
		wantStored(0)
	})
}
