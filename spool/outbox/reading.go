package outbox

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// reading is one scan of a queue's directory. It keeps only the oldest files, so its memory does
// not grow with the directory.
type reading struct {
	list disk.Lister
	// upTo is the highest seq of this run that was not pending when the scan began. Files with a
	// higher seq are counted when they are added.
	upTo  uint64
	names int
	found []waiting
	cut   left // files that were found but are left for a later scan
}

// noProgressPause is the delay after a scan that found nothing although files remain. Their ids are
// higher than an id that is still pending.
const noProgressPause = 50 * time.Millisecond

// readOn starts or continues a scan until files are available in memory, and reports whether there
// are any. The caller must hold reads.
func (q *Queue) readOn(ctx context.Context) (more bool, err error) {
	if q.reading == nil {
		if begun, err := q.beginReading(); !begun {
			return false, err
		}
	}
	r := q.reading
	for {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		es, err := r.list.Next(q.o.cfg.Limits.Chunk)
		if errors.Is(err, io.EOF) {
			return q.endReading(), nil
		}
		if err != nil {
			q.dropReading()
			return false, err
		}
		q.sift(r, es)
		if r.names += len(es); r.names >= q.o.cfg.Limits.Read && len(r.found) > 0 {
			q.useFound(r) // do not delay deliveries until a huge directory is fully scanned
			return true, nil
		}
	}
}

func (q *Queue) beginReading() (bool, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.known && q.left.files == 0 {
		return false, nil
	}
	r := &reading{upTo: q.o.ids.settled()}
	q.above = q.aboveLocked(r.upTo)
	q.newer = &left{}
	for _, k := range q.above {
		q.newer.add(k, false, true)
	}
	var err error
	if r.list, err = q.dir.List(); err != nil {
		q.newer = nil
		return false, err
	}
	q.reading = r
	return true, nil
}

// sift adds the entries that are only on disk to the scan, and trims the result to the oldest
// files.
func (q *Queue) sift(r *reading, es []disk.Entry) {
	var foreign []string
	q.mu.Lock()
	for _, e := range es {
		w, ok := waitingOf(e)
		if !ok && (q.kind != oldClaims || !e.Type.IsDir()) { // version 1 had directories beside its files
			foreign = append(foreign, e.Name)
		}
		if !ok || !q.isOnDiskLocked(w.key) || w.epoch == q.o.ids.epoch && w.seq > r.upTo {
			continue
		}
		r.found = append(r.found, w)
	}
	q.mu.Unlock()
	for _, name := range foreign {
		q.o.noteForeign(q.dir.Path(), name)
	}
	if most := q.o.share(q.o.cfg.Limits.Names); len(r.found) > 2*most {
		q.cut(r, most)
	}
}

// isOnDiskLocked reports whether a file is only on disk: it is not dequeued, not in memory and not
// being added.
func (q *Queue) isOnDiskLocked(k key) bool {
	_, isOut := q.out[k]
	_, isComing := q.coming[k]
	_, isNext := slices.BinarySearchFunc(q.next, k, q.compare)
	return !isOut && !isComing && !isNext
}

func (q *Queue) compare(w waiting, k key) int {
	switch {
	case w.key == k:
		return 0
	case q.o.ids.before(w.key, k):
		return -1
	}
	return 1
}

// cut sorts the files found and leaves all but the oldest most on disk.
func (q *Queue) cut(r *reading, most int) {
	slices.SortFunc(r.found, func(a, b waiting) int { return q.compare(a, b.key) })
	if len(r.found) <= most {
		return
	}
	for _, w := range r.found[most:] {
		r.cut.add(w.key, w.shared, w.epoch == q.o.ids.epoch)
	}
	clear(r.found[most:])
	r.found = r.found[:most]
}

// useFound makes the files found so far available in memory.
func (q *Queue) useFound(r *reading) {
	q.cut(r, q.o.share(q.o.cfg.Limits.Names))
	q.mu.Lock()
	defer q.mu.Unlock()
	// A file whose claim an earlier run left unfinished may have been claimed again since it was
	// found.
	r.found = slices.DeleteFunc(r.found, func(w waiting) bool { return !q.isOnDiskLocked(w.key) })
	if len(q.next) == 0 {
		q.next = r.found
	} else {
		for _, w := range r.found {
			q.insertLocked(w)
		}
	}
	r.found = nil
}

// endReading applies the result of a complete scan and reports whether it found any files.
func (q *Queue) endReading() bool {
	r := q.reading
	found := len(r.found) > 0
	q.useFound(r)
	_ = r.list.Close() // it was only read
	q.reading = nil
	q.mu.Lock()
	defer q.mu.Unlock()
	q.left = r.cut
	q.left.merge(*q.newer)
	q.newer, q.known = nil, true
	if !found && q.left.files > 0 {
		time.AfterFunc(noProgressPause, q.signal)
	}
	return found
}

// dropReading abandons a scan. The next scan starts from the beginning.
func (q *Queue) dropReading() {
	r := q.reading
	_ = r.list.Close()
	q.reading = nil
	q.mu.Lock()
	defer q.mu.Unlock()
	q.newer = nil
}

// merge adds the counts of m to l.
func (l *left) merge(m left) {
	l.files += m.files
	l.shared += m.shared
	for _, pair := range [][2]*uint64{{&l.old, &m.old}, {&l.now, &m.now}} {
		if low, other := pair[0], *pair[1]; *low == 0 || other != 0 && other < *low {
			*low = other
		}
	}
}
