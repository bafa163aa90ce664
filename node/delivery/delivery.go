package delivery

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// delivery is the in-memory state of one file for one collector. The queue's mutex guards it, except
// while a request or a rename owns it. It does not survive a restart.
type delivery struct {
	item      outbox.Item
	digest    *spool.Digest // cached digest of a large file
	attempts  int
	blamed    int               // failed attempts that the file itself may have caused
	tried     []fsm.CollectorID // collectors that rejected the file in this round
	unknown   time.Time         // when the file came into doubt; zero if it is not in doubt
	duplicate bool              // another collector may have it already
	flagged   bool              // its last offer was flagged as a possible duplicate, here or by an earlier hop
	resume    bool              // the collector may have a partial upload
	reserved  bool              // counted in OpenFiles
	mismatch  int               // number of digest mismatches that collectors reported
	code, why string            // the last failure
	until     time.Time         // end of the file's own backoff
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

// passedOn returns the state that follows a file to its next queue.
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

// memory holds the files of a queue that are loaded into memory.
type memory struct {
	small, large line
	pauses       []*delivery // files in their own backoff, soonest first
	total        int         // includes files in flight and files being removed
	unfinished   []*delivery
	finishAt     time.Time // when to retry removing the unfinished files
}

// push appends a file to its line.
func (m *memory) push(d *delivery) { m.lineOf(d).push(d) }

func (m *memory) lineOf(d *delivery) *line {
	if d.item.Size <= smallFile {
		return &m.small
	}
	return &m.large
}

// putBack returns the files of one request to their positions.
func (m *memory) putBack(ds []*delivery) {
	if len(ds) > 0 { // a request has only small files or one large file
		m.lineOf(ds[0]).putBack(ds)
	}
}

// pause holds a file back until the given time.
func (m *memory) pause(d *delivery, until time.Time) {
	d.until = until
	i, _ := slices.BinarySearchFunc(m.pauses, d, func(p, d *delivery) int {
		if p.until.After(d.until) {
			return 1
		}
		return -1 // insert after files with the same deadline
	})
	m.pauses = slices.Insert(m.pauses, i, d)
}

// resume requeues the files whose backoff has ended.
func (m *memory) resume(now time.Time) {
	over := 0
	for over < len(m.pauses) && !m.pauses[over].until.After(now) {
		m.push(m.pauses[over])
		over++
	}
	m.pauses = slices.Delete(m.pauses, 0, over)
}

// each calls visit for every waiting file.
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

// cull removes and returns the waiting files for which out is true. paused is true for a file in its
// own backoff.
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

// putBack inserts the files of one request at the front, but behind files that were claimed earlier,
// because another request may have failed first.
func (l *line) putBack(ds []*delivery) {
	i := 0
	for i < len(l.ds) && l.ds[i].before(ds[0]) {
		i++
	}
	l.ds = slices.Insert(l.ds, i, ds...)
	l.bytes += bytesOf(ds)
}

// blameless returns the index of the first file with fewer than two blamed attempts, or -1.
func (l *line) blameless() int {
	return slices.IndexFunc(l.ds, func(d *delivery) bool { return d.blamed < 2 })
}

// takeProbe removes and returns the best file for a trial request to a failing collector.
func (l *line) takeProbe() []*delivery {
	if i := l.blameless(); i > 0 {
		d := l.ds[i]
		l.ds = slices.Insert(slices.Delete(l.ds, i, i+1), 0, d)
	}
	return l.take(1)
}

// fills reports whether the line holds at least n files or at least most bytes.
func (l *line) fills(n int, most int64) bool { return len(l.ds) >= n || l.bytes >= most }

// nextBatch returns up to n files from the front without removing them. It stops once the batch
// reaches most bytes in total, or batchBytes of files that are sent from memory.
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
		l.ds = nil // release the backing array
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
