package outbox

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A file is dead-lettered for its age, so a wrong clock must not make it look old.
func TestImplausibleClaimTimesAreClamped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opened := time.Now()
		s := idAllocator{epoch: 7, maxAge: time.Hour, now: time.Now, opened: opened}
		time.Sleep(time.Minute)
		seqAt := func(at time.Time) uint64 { return uint64(at.UnixMicro()) * 2 }
		for _, c := range []struct {
			name  string
			epoch uint64
			seq   uint64
			want  time.Duration // after the open
		}{
			{"this run", 7, seqAt(opened.Add(20 * time.Second)), 20 * time.Second},
			{"this run, before the clock was set", 7, firstSeq, 0},
			{"this run, before the clock was set back", 7, seqAt(opened.Add(time.Hour)), time.Minute},
			{"an earlier run", 6, seqAt(opened.Add(-30 * time.Minute)), -30 * time.Minute},
			{"an earlier run, in the future", 6, seqAt(opened.Add(time.Hour)), 0},
			{"an earlier run, in 1970", 6, firstSeq, 0},
			{"version 1", 6, 3, 0},
			{"a seq beyond any time", 6, 1<<64 - 1, 0},
		} {
			if got := s.claimedAt(c.epoch, c.seq).Sub(opened); got != c.want {
				t.Errorf("%s: claimed %v after the open, want %v", c.name, got, c.want)
			}
		}
	})
}

func TestEpochsOfEarlierRunsAreKept(t *testing.T) {
	d := newOutboxDir(t)
	var epochs []uint64
	for i := range 6 {
		o := d.mustOpen(mode(intake.Rename))
		if !slices.Equal(o.ids.earlier, epochs) {
			t.Fatalf("recorded epochs %x, want %x", o.ids.earlier, epochs)
		}
		if i%2 == 0 { // a run without claims does not record its epoch
			d.write("a", "1")
			mustPick(t, o, 1)
			epochs = append(epochs, o.ids.epoch)
		}
		mustClose(t, o)
	}
}

func TestEpochsFileFormat(t *testing.T) {
	good := string(formatEpochs([]uint64{1, 0xfedcba9876543210}))
	if good != "1 0000000000000001 74fd0dd6\n1 fedcba9876543210 6b565844\n" {
		t.Errorf("format changed: %q", good)
	}
	for name, c := range map[string]struct {
		text string
		want []uint64
	}{
		"whole":           {good, []uint64{1, 0xfedcba9876543210}},
		"torn last line":  {good[:len(good)-5], []uint64{1}},
		"no last newline": {good[:len(good)-1], []uint64{1, 0xfedcba9876543210}},
		"a flipped digit": {strings.Replace(good, "fed", "fec", 1), []uint64{1}},
		"other version":   {strings.Replace(good, "1 0", "2 0", 1), []uint64{0xfedcba9876543210}},
		"empty":           {"", nil},
		"rubbish":         {"\x00\x00\n\n\n1", nil},
	} {
		if got := parseEpochs(c.text); !slices.Equal(got, c.want) {
			t.Errorf("%s: %x, want %x", name, got, c.want)
		}
	}
	var many []uint64
	for i := range uint64(100) {
		many = append(many, i)
	}
	if got := parseEpochs(string(formatEpochs(many))); !slices.Equal(got, many[36:]) {
		t.Errorf("kept %d epochs starting at %d, want the last 64", len(got), got[0])
	}
}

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
