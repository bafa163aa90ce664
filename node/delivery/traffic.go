package delivery

import (
	"time"
)

// Sizes of requests. Small files travel in batches, because the processor goes
// to requests and not to the disk; a large file has a request of its own.
const (
	smallFile    = 256 << 10      // largest file in a batch
	heldFile     = 64 << 10       // largest file that is in memory while it is sent
	batchFiles   = 512            // a full batch, by number
	batchLeast   = 64             // a full batch, when many are under way
	roomLeast    = 256            // files of a collector in memory, when the window is shared by many
	batchBytes   = 4 << 20        // a full batch, by size
	quickBytes   = 16 << 20       // the same, to a collector that is quick, of files that are not in memory
	underWayMost = 4 * batchBytes // weight of the small files under way to one collector
	resumable    = 1 << 20        // smallest file of which a collector keeps a part
	streamed     = 16 << 20       // smallest file that is hashed while it is sent: before it costs 10 ms

	// eagerConns is how many requests may be under way and another still starts with
	// less than a full batch. On a long way four, evenly spread, keep a file
	// waiting for an eighth of what it then takes; more would make batches small.
	eagerConns = 4
)

// traffic counts the requests under way to a collector.
type traffic struct {
	paused       Pause // while it holds, none begins
	smallSending int
	smallWeight  int64 // of the small files in them
	smallOpen    int   // how many of those are open, and not in memory
	largeSending int
	smallLast    bool // the last request carried small files
	itemsSending int
	lastEnd      time.Time // of a request
	early        *early    // is not counted before a request takes it over; nil for none
}

func (t *traffic) requests() int { return t.smallSending + t.largeSending }

// count notes that a request begins, n being 1, or has ended, -1.
func (t *traffic) count(batch []*delivery, n int) {
	t.itemsSending += n * len(batch)
	if batch[0].item.Size > smallFile {
		t.largeSending += n
		return
	}
	t.smallSending += n
	t.smallWeight += int64(n) * weightOf(batch)
	for _, d := range batch {
		if d.item.Size > heldFile {
			t.smallOpen += n
		}
	}
}

// takeLocked removes the files of the next request from the queue: a batch of small ones or
// one large; nil when nothing may start.
func (q *queue) takeLocked(now time.Time, maxConn int) []*delivery {
	switch {
	case q.requests() >= maxConn || q.asking || q.paused.holds():
		return nil
	case q.breaker.state == silent, q.breaker.open() && (q.requests() > 0 || !q.breaker.due(now)):
		return nil
	case q.breaker.open() && (q.small.blameless() >= 0 || q.large.blameless() < 0 && q.small.len() > 0):
		return q.small.takeProbe()
	case q.breaker.open():
		return q.large.takeProbe()
	}
	// A small file does not wait until a large one is through.
	if q.kind == peerUnknown && q.smallSending > 0 {
		return nil
	}
	if q.largeIsDueLocked(maxConn) {
		if batch := q.takeLargeLocked(); batch != nil {
			return batch
		}
	}
	if q.mayStartSmallLocked() {
		n := q.u.cfg.OpenFiles.reserve(q.small.nextBatch(q.batchSizeLocked(), q.batchBytesLocked()), &q.traffic)
		if batch := q.small.take(n); batch != nil {
			q.smallLast = true
			return batch
		}
	}
	if q.mayStartLargeLocked() && (q.kind != peerUnknown || q.largeSending == 0) {
		return q.takeLargeLocked()
	}
	return nil
}

func (q *queue) takeLargeLocked() []*delivery {
	batch := q.large.take(1)
	if batch != nil {
		q.smallLast = false
	}
	return batch
}

// largeIsDueLocked reports whether the next request is for a large file: otherwise small
// ones that never end would take every request as it becomes free. Where there is only one
// request the two take turns.
func (q *queue) largeIsDueLocked(maxConn int) bool {
	if q.large.len() == 0 || q.largeSending > 0 {
		return false
	}
	if maxConn == 1 {
		return q.smallLast
	}
	return q.requests() >= maxConn-1
}

// mayStartSmallLocked reports whether the next batch may go: at once while few are
// under way, so that nobody waits for others; beyond that only a full one.
// The first one goes whatever the large files hold.
func (q *queue) mayStartSmallLocked() bool {
	switch {
	case q.smallSending == 0:
		return true
	case q.requests() >= q.limitLocked(), q.smallWeight >= underWayMost:
		return false
	}
	return q.smallSending < eagerConns || q.small.fills(q.batchSizeLocked(), q.batchBytesLocked())
}

// mayStartLargeLocked leaves a quarter of the requests to the small files, which would
// otherwise wait for as long as a large one takes.
func (q *queue) mayStartLargeLocked() bool {
	return q.largeSending < max(1, q.limitLocked()*3/4) &&
		(q.requests() < q.limitLocked() || q.largeSending == 0)
}

// limitLocked is how many requests may be under way. Single files are worth as many as there
// may be.
func (q *queue) limitLocked() int {
	if q.kind == peerOriginal || q.noBatch {
		return q.limit.many
	}
	return q.limit.limit
}

// batchSizeLocked is how many small files a request carries at most: one to a
// collector that may not know batches. When many requests are worth having
// under way, the room in memory is shared among them.
func (q *queue) batchSizeLocked() int {
	if q.kind != peerRelay || q.breaker.open() || q.noBatch {
		return 1
	}
	return min(batchFiles, max(batchLeast, q.room/(2*q.limitLocked())))
}

// batchBytesLocked is how many bytes a full batch has. A quick collector is given more: each
// request costs it syncs. A cut on a slow way would have all of them sent again.
func (q *queue) batchBytesLocked() int64 {
	if q.pace >= batchFiles {
		return quickBytes
	}
	return batchBytes
}

// weightOf is what a batch of small files counts for as long as it is under way: its
// bytes, for those that are in memory. One that is open takes a descriptor and
// counts a quarter, so there are some 1,024 of them, or four batches of quickBytes: with fewer
// the processors rest while the collector syncs.
func weightOf(batch []*delivery) (sum int64) {
	for _, d := range batch {
		if size := d.item.Size; size > heldFile {
			sum += size / 4
		} else {
			sum += size
		}
	}
	return sum
}
