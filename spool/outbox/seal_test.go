package outbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// sealAt seals the files that are due after the given time.
func sealAt(t *testing.T, o *Outbox, after time.Duration) {
	t.Helper()
	s, now := newSealer(o), time.Now().Add(after)
	for more := true; more; {
		more, _ = s.step(t.Context(), now)
		for len(s.large) > 0 {
			s.recordLarge(t.Context(), <-s.large, now)
		}
	}
}

func itemPath(it Item) string {
	d, name := it.queue.locate(it)
	return filepath.Join(d.Path(), name)
}

// corrupt replaces the content of a file and keeps its modification time.
func corrupt(t *testing.T, it Item, text string) {
	t.Helper()
	if err := errors.Join(os.WriteFile(itemPath(it), []byte(text), 0), os.Chtimes(itemPath(it), it.MTime, it.MTime)); err != nil {
		t.Fatal(err)
	}
}

func wantCorrupt(t *testing.T, when string, items ...Item) {
	t.Helper()
	if len(items) == 0 {
		t.Fatalf("%s: no files", when)
	}
	for _, it := range items {
		if err := it.queue.verify(it); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %s in %s: got %v, want ErrCorrupt", when, it.Name, it.queue.name, err)
		}
	}
}

func (d outboxDir) digestRecords() int { return len(d.names(relayName, digestsName)) }

func TestDigestRecordFormat(t *testing.T) {
	for text, r := range map[string]digestRecord{
		"1AQIDAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAXl5z-PYXNFaIfaA": {sum: spool.Digest{1, 2, 3}, mtime: 1_700_000_000_123_456_789},
		"2AQIDAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAEALCG3g": {sum: spool.Digest{1, 2, 3}, isReceipt: true, size: 1024},
	} {
		want(t, "text", r.String(), text)
		want(t, "length", len(text), digestRecordLen)
		if got, ok := parseDigestRecord(text); !ok || got != r {
			t.Errorf("parsed %v, %v", got, ok)
		}
		for i := range text {
			damaged := []byte(text)
			damaged[i] ^= 3 // also turns each kind into the other
			for _, bad := range []string{string(damaged), text[:i]} {
				if _, ok := parseDigestRecord(bad); ok {
					t.Errorf("%q is accepted", bad)
				}
			}
		}
	}
}

func TestDigestFollowsItsFile(t *testing.T) {
	for name, c := range map[string]struct {
		queues []string
		copies bool
		size   int
	}{
		"one queue":   {[]string{testQueue}, false, 10},
		"large":       {[]string{testQueue}, false, largeFile + 10},
		"queue links": {[]string{testQueue, "c@y"}, false, 10},
		"copies":      {[]string{testQueue, "c@y"}, true, 10},
	} {
		t.Run(name, func(t *testing.T) {
			d := newOutboxDir(t)
			d.moveIn("a", strings.Repeat("x", c.size))
			o := d.mustOpen()
			o.claims.copier.needed = c.copies || o.links.unsupported
			items := mustPickWith(t, o, len(c.queues), func(intake.File) intake.File { return routeTo(c.queues...) })
			sealAt(t, o, time.Minute)
			for _, it := range items {
				want(t, "intact file", it.queue.verify(it), nil)
			}
			for _, it := range items[1:] {
				mustFinishIn(t, it.queue, it)
			}
			it := items[0]
			corrupt(t, it, strings.Repeat("x", c.size-1)+"y")
			wantCorrupt(t, "in its queue", it)

			wantCorrupt(t, "after a move", mustMove(t, it.queue, mustQueue(t, o, "c@z"), it)...)
			mustClose(t, o)
			o = d.mustOpen()
			sealAt(t, o, time.Minute)
			want(t, "cleanup", newSealer(o).removeOrphans(t.Context()), nil)
			items = mustTake(t, o)
			wantCorrupt(t, "after a restart", items...)

			if _, err := items[0].queue.DeadLetter(t.Context(), items, []Reason{{Code: CodeCorrupt}}); err != nil {
				t.Fatal(err)
			}
			sealAt(t, o, time.Minute)
			want(t, "cleanup", newSealer(o).removeOrphans(t.Context()), nil)
			if _, err := o.DeadLetters().Retry(t.Context(), AllDead, anyDead); err != nil {
				t.Fatal(err)
			}
			items = mustTake(t, o)
			wantCorrupt(t, "after a retry", items...)

			if !items[0].Shared() {
				if _, _, err := o.Reroute(t.Context(), items[0].queue, items, func(intake.File) intake.File { return routeTo("d@x", "d@y") }); err != nil {
					t.Fatal(err)
				}
				items = mustTake(t, o)
				wantCorrupt(t, "after rerouting", items...)
			}
			for _, it := range items {
				mustFinishIn(t, it.queue, it)
			}
			want(t, "records left", d.digestRecords(), 0)
		})
	}
}

func TestTruncatedFileIsCorruptButModifiedFileIsNot(t *testing.T) {
	d := newOutboxDir(t)
	d.moveIn("a", "content")
	o := d.mustOpen()
	it := mustPick(t, o, 1)[0]
	sealAt(t, o, time.Minute)
	corrupt(t, it, "")
	it = mustMove(t, it.queue, it.queue, it)[0]
	wantCorrupt(t, "truncated", it)

	want(t, "touch", os.Chtimes(itemPath(it), it.MTime, it.MTime.Add(time.Second)), nil)
	it = mustMove(t, it.queue, it.queue, it)[0]
	want(t, "touched file", it.queue.verify(it), nil)
	sealAt(t, o, time.Minute)
	corrupt(t, it, "other")
	wantCorrupt(t, "sealed again", mustMove(t, it.queue, it.queue, it)...)
}

func TestOnlyWaitingFilesAreSealed(t *testing.T) {
	d := newOutboxDir(t)
	d.moveIn("a", "content")
	o := d.mustOpen()
	it := mustPick(t, o, 1)[0]
	q := it.queue
	for _, c := range []struct {
		name         string
		age, idle    time.Duration
		transferring int32
		due          int
	}{
		{"new file", sealDelayStalled / 2, time.Hour, 0, 0},
		{"stalled queue", sealDelayStalled, sealDelayStalled, 0, 1},
		{"moving queue", sealDelayMoving / 2, 0, 0, 0},
		{"long transfer", sealDelayMoving / 2, time.Hour, 1, 0},
		{"backlog of a moving queue", sealDelayMoving, 0, 1, 1},
	} {
		q.unsealed.track(it.unsealed())
		now := it.Since.Add(c.age)
		q.unsealed.progress = now.Add(-c.idle)
		q.unsealed.transfers.Store(c.transferring)
		due, _ := q.unsealed.takeDue(now, 10)
		want(t, c.name, len(due), c.due)
	}
}

func TestSealingFindsFilesThatAreNotInMemory(t *testing.T) {
	const files = 50
	small := func(c *Config) { c.Limits = Limits{Names: 4, Items: 2, Chunk: 8, Read: 100} }
	for _, restart := range []bool{false, true} {
		d := newOutboxDir(t)
		o := d.mustOpen(small)
		for i := range files {
			d.moveIn(fmt.Sprint("f", i), "content")
		}
		q := mustPick(t, o, files)[0].queue
		want(t, "tracked files", len(q.unsealed.files), 4)
		if restart {
			mustClose(t, o)
			o = d.mustOpen(small)
		}
		sealAt(t, o, time.Minute)
		want(t, "records", d.digestRecords(), files)
	}
}

func TestOrphanedDigestRecordsAreRemoved(t *testing.T) {
	d := newOutboxDir(t)
	d.moveIn("a", "content")
	o := d.mustOpen()
	it := mustPick(t, o, 1)[0]
	sealAt(t, o, time.Minute)
	mustClose(t, o)
	want(t, "remove", os.Remove(itemPath(it)), nil)
	want(t, "cleanup", newSealer(d.mustOpen()).removeOrphans(t.Context()), nil)
	want(t, "records", d.digestRecords(), 0)
}

func TestUnpackKeepsCorruptFilesOutOfTheOutbox(t *testing.T) {
	d := newOutboxDir(t)
	d.moveIn("a", "content")
	d.moveIn("b", "content")
	o := d.mustOpen()
	items := mustPick(t, o, 2)
	sealAt(t, o, time.Minute)
	mustClose(t, o)
	corrupt(t, items[0], "CONTENT")
	done, err := Unpack(t.Context(), Config{Dir: d.path})
	want(t, "result", fmt.Sprint(done, err), fmt.Sprint(Unpacked{Files: 1, Dead: 1}, nil))
	want(t, "outbox", d.names(), []string{items[1].Name})
}

func TestManyRetainedFilesAreSealedWithoutBeingTracked(t *testing.T) {
	const files = 20
	d := newOutboxDir(t)
	o := d.mustOpen(func(c *Config) { c.Limits = Limits{Names: 100, Items: 2, Chunk: 8, Read: 100} })
	for i := range files {
		d.moveIn(fmt.Sprint("f", i), "content")
	}
	items := mustPick(t, o, files)
	q := items[0].queue
	q.Retain(items)
	want(t, "retained files", q.Delivered().Retained, files)
	want(t, "tracked files", len(q.unsealed.files), 2)
	sealAt(t, o, time.Minute)
	want(t, "records", d.digestRecords(), files)
}
