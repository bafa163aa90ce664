package outbox

import (
	"fmt"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// BenchmarkPickAndFinish measures the claim and removal of 1 KiB files that were renamed into the
// outbox, in batches of 256, for one to three collectors.
func BenchmarkPickAndFinish(b *testing.B) {
	for _, queues := range [][]string{{"c@x"}, {"c@x", "c@y"}, {"c@x", "c@y", "c@z"}} {
		b.Run(fmt.Sprint("queues=", len(queues)), func(b *testing.B) {
			d := outboxDir{b, b.TempDir()}
			o := d.mustOpen(watched)
			text := string(make([]byte, 1024))
			for n := 0; n < b.N; n += 256 {
				files := min(256, b.N-n)
				b.StopTimer()
				for i := range files {
					d.moveIn(fmt.Sprint("f", i), text)
				}
				b.StartTimer()
				pickAndFinish(b, o, files, queues)
			}
		})
	}
}

func pickAndFinish(b *testing.B, o *Outbox, files int, queues []string) {
	for left := files * len(queues); left > 0; {
		more, err := o.Pick(b.Context(), 256, func(intake.File) intake.File { return routeTo(queues...) })
		if err != nil {
			b.Fatal(err)
		}
		for _, q := range o.Queues() {
			items, err := q.Dequeue(b.Context(), 256)
			if err != nil {
				b.Fatal(err)
			}
			if len(items) > 0 {
				mustFinishIn(b, q, items...)
			}
			left -= len(items)
		}
		if left > 0 && !more {
			<-o.Wake()
		}
	}
}

// BenchmarkOpenWithManyFiles opens an outbox in which 10,000 files wait for a
// collector, and dequeues the first file.
func BenchmarkOpenWithManyFiles(b *testing.B) {
	const files = 10_000
	d := outboxDir{b, b.TempDir()}
	o := d.mustOpen()
	id := spool.ID{Spool: o.SpoolID(), Epoch: 7, Seq: firstSeq}
	if err := o.Close(); err != nil {
		b.Fatal(err)
	}
	d.mkdir(".relay", "queues", testQueue)
	in := outboxDir{b, d.join(".relay", "queues", testQueue)}
	for range files {
		in.write(id.FileName("file.json"), "")
		id.Seq += 2
	}
	for b.Loop() {
		o, err := d.open()
		if err != nil {
			b.Fatal(err)
		}
		items, err := mustQueue(b, o, testQueue).Dequeue(b.Context(), 1)
		if err != nil || len(items) != 1 {
			b.Fatal(items, err)
		}
		if err := o.Close(); err != nil {
			b.Fatal(err)
		}
	}
}
