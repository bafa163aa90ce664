package outbox

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func isAlarm(name string) bool { return strings.HasPrefix(name, "alarm") }

// mustClaim writes n files and claims them.
func mustClaim(t *testing.T, d outboxDir, o *Outbox, prefix string, n int) {
	t.Helper()
	for i := range n {
		d.write(fmt.Sprint(prefix, i), "x")
	}
	o.Rescan()
	for more := true; more; {
		var err error
		if more, err = o.Pick(t.Context(), 50, admitAll); err != nil {
			t.Fatal(err)
		}
	}
}

// Urgent files are found behind a backlog that is only on disk. That includes those that exceed the
// memory limit. No watermark passes a waiting file.
func TestUrgentFilesOvertakeFilesOnDisk(t *testing.T) {
	limits := Limits{Names: 16, Items: 4, Chunk: 8, Read: 16}
	small := func(c *Config) { c.Ready, c.Limits = intake.Rename, limits }
	for _, restart := range []bool{false, true} {
		d := newOutboxDir(t)
		o := d.mustOpen(small)
		o.SetUrgent(isAlarm)
		mustClaim(t, d, o, "f", 100)
		mustClaim(t, d, o, "alarm", 40)
		mustClaim(t, d, o, "g", 100) // some file systems list the newest names first
		if restart {
			mustClose(t, o)
			o = d.mustOpen(small)
			o.SetUrgent(isAlarm)
		}
		q := mustQueue(t, o, testQueue)
		first, err := q.Dequeue(t.Context(), 1)
		want(t, "error", err, nil)
		q.Return(first...)
		urgent, err := q.DequeueUrgent(t.Context(), 100)
		if err != nil || len(urgent) != 40 || !urgent[0].Urgent || !isAlarm(urgent[0].Name) || q.HasUrgent() {
			t.Fatalf("restart %t: urgent files %v, %v", restart, itemNames(urgent), err)
		}
		want(t, "names in memory", len(q.loaded), limits.Names)
		mustFinishIn(t, q, urgent...)
		watermarks, _ := q.Watermarks(true)
		for _, m := range watermarks {
			if id := first[0].ID; m.Epoch == id.Epoch && m.Seq >= id.Seq {
				t.Errorf("watermark %v has passed %s", m, id)
			}
		}
		rest, err := q.Dequeue(t.Context(), 1000)
		want(t, "error", err, nil)
		want(t, "other files", len(rest), 240-len(urgent))
		want(t, "files known", q.Len(), len(rest))
		mustClose(t, o)
	}
}

func TestRetriedDeadLetterIsUrgentAgain(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename))
	o.SetUrgent(isAlarm)
	mustClaim(t, d, o, "alarm", 1)
	q := mustQueue(t, o, testQueue)
	_, err := q.DeadLetter(t.Context(), mustTake(t, o), []Reason{{Code: "test"}})
	want(t, "error", err, nil)
	_, err = o.DeadLetters().Retry(t.Context(), AllDead, func(Dead) bool { return true })
	want(t, "error", err, nil)
	want(t, "urgent", q.HasUrgent(), true)
}

// BenchmarkFirstOfAMillionWithPriority dequeues the first file of a queue that must be listed completely.
// The files are hard links, which are quick to create.
func BenchmarkFirstOfAMillionWithPriority(b *testing.B) {
	const files, linksPerFile = 1_000_000, 1000
	d := outboxDir{b, b.TempDir()}
	o := d.mustOpen()
	id := spool.ID{Spool: o.SpoolID(), Epoch: 7, Seq: firstSeq}
	if err := o.Close(); err != nil {
		b.Fatal(err)
	}
	d.mkdir(".relay", "queues", testQueue)
	in, target := outboxDir{b, d.join(".relay", "queues", testQueue)}, ""
	for i := range files {
		name := id.FileName(fmt.Sprintf("reading-%07d.json", i))
		if id.Seq += 2; i%linksPerFile == 0 {
			in.write(name, "")
			target = in.join(name)
		} else if err := os.Link(target, in.join(name)); err != nil {
			b.Fatal(err)
		}
	}
	for b.Loop() {
		o, err := d.open()
		if err != nil {
			b.Fatal(err)
		}
		o.SetUrgent(regexp.MustCompile("^alarm-").MatchString)
		if items, err := mustQueue(b, o, testQueue).Dequeue(b.Context(), 1); err != nil || len(items) != 1 {
			b.Fatal(items, err)
		}
		if err := o.Close(); err != nil {
			b.Fatal(err)
		}
	}
}
