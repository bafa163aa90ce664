package outbox

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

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
