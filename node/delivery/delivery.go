package delivery

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// delivery is one file on its way to one collector, in memory, and what happened to it so
// far. It belongs to its queue, whose mutex guards it but while a request or a rename has it.
// A restart forgets it.
type delivery struct {
	item      outbox.Item
	digest    *spool.Digest // of a large file, once it was read
	attempts  int
	blamed    int               // attempts that failed maybe because of the file itself
	tried     []fsm.CollectorID // refused it, one after the other
	unknown   time.Time         // since when its collector may have it without our knowing; zero: it has not
	duplicate bool              // another collector may have it already
	flagged   bool              // its last offer was flagged as a possible duplicate, here or by an earlier hop
	resume    bool              // its collector may have a part of it
	reserved  bool              // OpenFiles counts it
	mismatch  int               // how often its digest did not match there
	code, why string            // the last failure
	until     time.Time         // when it is tried again, if it waits for a reason of its own
	standIn   standInState
}

// inDoubt reports whether the queue's collector may have published the file.
func (d *delivery) inDoubt() bool { return !d.unknown.IsZero() }

// newDelivery returns the state of a file, starting from the note that its last holder left.
// A file that an earlier run claimed is in doubt, because that run may have sent it.
func newDelivery(it outbox.Item, now time.Time) *delivery {
	d := &delivery{resume: it.Earlier}
	switch note := it.Note.(type) {
	case *delivery:
		*d = *note // several queues may hold the same note
	case outbox.Reason: // a retried dead letter
		d.duplicate = note.InDoubt
	default:
		if it.Earlier && !it.Fixed {
			d.unknown = now
		}
	}
	d.item = it
	return d
}

// passedOn is what the next collector of a file learns.
func (d *delivery) passedOn() *delivery {
	return &delivery{
		attempts: d.attempts, blamed: d.blamed, mismatch: d.mismatch, code: d.code, why: d.why,
		duplicate: d.duplicate || d.inDoubt(),
	}
}

// before reports whether a file was claimed before another of its queue.
func (d *delivery) before(other *delivery) bool {
	if d.item.Earlier != other.item.Earlier {
		return d.item.Earlier
	}
	return d.item.ID.Seq < other.item.ID.Seq
}

func itemsOf(ds []*delivery) []outbox.Item {
	items := make([]outbox.Item, len(ds))
	for i, d := range ds {
		items[i] = d.item
	}
	return items
}

// memory are the files of a queue that are in memory.
type memory struct {
	small, large line
	pauses       []*delivery // tried again later, soonest first
	total        int         // those in requests, and those that are being removed, too
	unfinished   []*delivery
	finishAt     time.Time // when to try again to remove them
}

// push puts a file behind the others that wait.
func (m *memory) push(d *delivery) { m.lineOf(d).push(d) }

func (m *memory) lineOf(d *delivery) *line {
	if d.item.Size <= smallFile {
		return &m.small
	}
	return &m.large
}

// putBack puts files of one request back in their places.
func (m *memory) putBack(ds []*delivery) {
	if len(ds) > 0 { // all are small, or there is one
		m.lineOf(ds[0]).putBack(ds)
	}
}

// pause has a file wait until its own back-off is over.
func (m *memory) pause(d *delivery, until time.Time) {
	d.until = until
	i, _ := slices.BinarySearchFunc(m.pauses, d, func(p, d *delivery) int {
		if p.until.After(d.until) {
			return 1
		}
		return -1 // also the one that ends with it
	})
	m.pauses = slices.Insert(m.pauses, i, d)
}

// resume queues the files whose pause is over.
func (m *memory) resume(now time.Time) {
	over := 0
	for over < len(m.pauses) && !m.pauses[over].until.After(now) {
		m.push(m.pauses[over])
		over++
	}
	m.pauses = slices.Delete(m.pauses, 0, over)
}

// each visits the files that wait.
func (m *memory) each(visit func(d *delivery)) {
	for _, l := range []*line{&m.small, &m.large} {
		for _, d := range l.ds {
			visit(d)
		}
	}
	for _, d := range m.pauses {
		visit(d)
	}
}

// cull removes and returns the files that wait and for which out is true. Paused ones are
// tried again later.
func (m *memory) cull(out func(d *delivery, paused bool) bool) []*delivery {
	waits := func(d *delivery) bool { return out(d, false) }
	culled := slices.Concat(m.small.cull(waits), m.large.cull(waits))
	m.pauses = slices.DeleteFunc(m.pauses, func(d *delivery) bool {
		is := out(d, true)
		if is {
			culled = append(culled, d)
		}
		return is
	})
	return culled
}

// line is a first-in first-out queue of files, with the sum of their sizes.
type line struct {
	ds    []*delivery
	bytes int64
}

func (l *line) len() int { return len(l.ds) }

func (l *line) push(d *delivery) {
	l.ds = append(l.ds, d)
	l.bytes += d.item.Size
}

// putBack puts files of one request in front, behind those that were claimed before them:
// another request may have failed first.
func (l *line) putBack(ds []*delivery) {
	i := 0
	for i < len(l.ds) && l.ds[i].before(ds[0]) {
		i++
	}
	l.ds = slices.Insert(l.ds, i, ds...)
	l.bytes += bytesOf(ds)
}

// blameless returns the place of the first file that has not failed twice for what may be a
// reason of its own, or -1.
func (l *line) blameless() int {
	return slices.IndexFunc(l.ds, func(d *delivery) bool { return d.blamed < 2 })
}

// takeProbe removes the file that shows best whether a failing collector works again.
func (l *line) takeProbe() []*delivery {
	if i := l.blameless(); i > 0 {
		d := l.ds[i]
		l.ds = slices.Insert(slices.Delete(l.ds, i, i+1), 0, d)
	}
	return l.take(1)
}

// fills reports whether there is enough for a full batch of n files, or of most bytes.
func (l *line) fills(n int, most int64) bool { return len(l.ds) >= n || l.bytes >= most }

// nextBatch returns the first n files, or fewer that have the bytes of one: most in all, and
// batchBytes of files that are in memory while they are sent.
func (l *line) nextBatch(n int, most int64) []*delivery {
	k, bytes, held := 0, int64(0), int64(0)
	for k < min(n, len(l.ds)) && bytes < most && held < batchBytes {
		size := l.ds[k].item.Size
		if bytes += size; size <= heldFile {
			held += size
		}
		k++
	}
	return l.ds[:k]
}

// take removes up to k files.
func (l *line) take(k int) []*delivery {
	if k = min(k, len(l.ds)); k == 0 {
		return nil
	}
	batch := slices.Clone(l.ds[:k])
	clear(l.ds[:k])
	l.ds = l.ds[k:]
	l.bytes -= bytesOf(batch)
	if len(l.ds) == 0 {
		l.ds = nil // gives the array back
	}
	return batch
}

// cull removes and returns the files for which out is true.
func (l *line) cull(out func(*delivery) bool) (culled []*delivery) {
	l.ds = slices.DeleteFunc(l.ds, func(d *delivery) bool {
		is := out(d)
		if is {
			culled = append(culled, d)
			l.bytes -= d.item.Size
		}
		return is
	})
	return culled
}

func bytesOf(batch []*delivery) (sum int64) {
	for _, d := range batch {
		sum += d.item.Size
	}
	return sum
}
