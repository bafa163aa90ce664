package outbox

import (
	"context"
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
