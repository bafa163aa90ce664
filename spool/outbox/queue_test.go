package outbox

import (
	"fmt"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Most files of a long queue are only on disk. Each file is dequeued once, in the order of the claims,
// with or without a restart.
func TestLongQueueIsDequeuedInOrder(t *testing.T) {
	const files = 300
	limits := defaultLimits
	limits.Names, limits.Items, limits.Chunk = 16, 4, 8
	small := func(c *Config) { c.Ready, c.Limits = intake.Rename, limits }
	for _, restart := range []bool{false, true} {
		d := newOutboxDir(t)
		for i := range files {
			d.write(fmt.Sprint("f", i), "x")
		}
		o := d.mustOpen(small)
		for more := true; more; {
			var err error
			if more, err = o.Pick(t.Context(), 50, admitAll); err != nil {
				t.Fatal(err)
			}
		}
		if restart {
			mustClose(t, o)
			o = d.mustOpen(small)
		}
		q := mustQueue(t, o, testQueue)
		var last Item
		seen := map[string]bool{}
		for len(seen) < files {
			items, err := q.Dequeue(t.Context(), 7)
			if err != nil || len(items) == 0 {
				t.Fatalf("%d of %d files, %v", len(seen), files, err)
			}
			for _, it := range items {
				if seen[it.Name] || it.ID.Seq <= last.ID.Seq {
					t.Fatalf("%s comes after %s", it.ID, last.ID)
				}
				seen[it.Name], last = true, it
			}
			if n := len(q.loaded); n > 2*limits.Names {
				t.Errorf("%d names in memory", n)
			}
		}
		want(t, "files known", q.Len(), files)
		want(t, "claimed", o.Stats().Claimed, files)
		mustClose(t, o)
	}
}

func TestClaimedFileWakesItsQueue(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename))
	q := mustQueue(t, o, testQueue)
	select {
	case <-q.Wake():
		t.Error("signalled without a file")
	default:
	}
	d.write("a", "1")
	if _, err := o.Pick(t.Context(), 8, admitAll); err != nil {
		t.Fatal(err)
	}
	<-q.Wake()
	want(t, "files", len(mustTake(t, o)), 1)
}
