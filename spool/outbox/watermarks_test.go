package outbox

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// isSettled reports whether a watermark of the queue has passed the item.
func isSettled(q *Queue, it Item) bool {
	return slices.ContainsFunc(watermarksOf(q, true), func(m spool.Watermark) bool {
		return m.Epoch == it.ID.Epoch && m.Seq >= it.ID.Seq
	})
}

func TestWatermarksNeverPassPendingFile(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename))
	queues := map[string]string{"a": "c@x", "b": "c@x", "c": "c@x", "d": "c@y"}
	files := map[string]Item{}
	for _, name := range []string{"a", "b", "c", "d"} {
		d.write(name, name)
		o.Rescan()
		files[name] = mustPickWith(t, o, 1, func(c intake.File) intake.File { return routeTo(queues[c.Name]) })[0]
	}
	check := func(when, settled string) {
		t.Helper()
		got := ""
		for _, name := range []string{"a", "b", "c", "d"} {
			if isSettled(mustQueue(t, o, queues[name]), files[name]) {
				got += name
			}
		}
		want(t, when, got, settled)
	}
	finish := func(name string) { t.Helper(); mustFinishIn(t, mustQueue(t, o, queues[name]), files[name]) }
	check("all pending", "")
	finish("b")
	check("the second is done", "")
	finish("d")
	check("another queue is done", "d")
	finish("a")
	check("the first two are done", "abd")
	mustClose(t, o)
	o = d.mustOpen(mode(intake.Rename))
	check("after a reopen, before the queue was read", "d")
	items := mustTake(t, o)
	check("after a reopen", "abd")
	mustFinish(t, o, items...)
	check("nothing is pending", "abcd")
}

// Without the epochs file, an earlier run is never closed, and collectors keep its ledger entries longer.
func TestUnrecordedEpochHasNoWatermark(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a", "1")
	d.write("b", "1")
	o := d.mustOpen()
	mustPick(t, o, 2)
	mustClose(t, o)
	d.remove(".relay", "epochs")
	o = d.mustOpen()
	items := mustTake(t, o)
	mustFinish(t, o, items[0])
	q := mustQueue(t, o, testQueue)
	if isSettled(q, items[1]) {
		t.Errorf("the watermarks pass a pending file: %v", watermarksOf(q, true))
	}
	mustFinish(t, o, items[1])
	for _, m := range watermarksOf(q, true) {
		if m.Epoch == items[0].ID.Epoch {
			t.Errorf("the watermarks %v include the unrecorded epoch", watermarksOf(q, true))
		}
	}
}

func TestEarlierWatermarksAreReturnedOnlyOnRequest(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a", "1")
	o := d.mustOpen()
	mustFinish(t, o, mustPick(t, o, 1)...)
	want(t, "watermarks", len(watermarksOf(mustQueue(t, o, testQueue), false)), 1)
	mustClose(t, o)
	o = d.mustOpen()
	q := mustQueue(t, o, testQueue)
	want(t, "watermarks of earlier runs", len(watermarksOf(q, true))-len(watermarksOf(q, false)), 1)
}

// watermarksOf returns the first result of Watermarks.
func watermarksOf(q *Queue, earlier bool) []spool.Watermark {
	watermarks, _ := q.Watermarks(earlier)
	return watermarks
}
