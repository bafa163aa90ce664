package delivery

import (
	"time"
)

// Request sizes. Small files are batched, because per-request CPU cost dominates their disk cost. A
// large file gets its own request.
const (
	smallFile    = 256 << 10      // largest file in a batch
	heldFile     = 64 << 10       // largest file that is in memory while it is sent
	batchFiles   = 512            // files in a full batch
	batchLeast   = 64             // minimum files in a full batch when many requests are in flight
	roomLeast    = 256            // minimum files in memory per collector when the window is shared
	batchBytes   = 4 << 20        // bytes in a full batch
	quickBytes   = 16 << 20       // bytes in a full batch of open files for a fast collector
	underWayMost = 4 * batchBytes // maximum weight of the small files in flight to one collector
	resumable    = 1 << 20        // smallest file whose upload can be resumed
	streamed     = 16 << 20       // smallest file hashed while it is sent; hashing first costs 10 ms

	// eagerConns is the number of requests in flight below which a partial batch may start. On a
	// long link, four evenly spaced requests delay a file by an eighth of its transfer time. More
	// would make the batches small.
	eagerConns = 4
)

// traffic counts the requests in flight to a collector.
type traffic struct {
	paused       Pause // no request starts while the queue is paused
	smallSending int
	smallWeight  int64 // weight of the small files in flight
	smallOpen    int   // small files in flight that are open instead of in memory
	largeSending int
	smallLast    bool // the last request carried small files
	itemsSending int
}

func (t *traffic) requests() int { return t.smallSending + t.largeSending }

// count records the start (n = 1) or the end (n = -1) of a request.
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

// takeLocked removes and returns the files for the next request: a batch of small files or one large
// file. It returns nil if no request may start.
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
	// An unknown collector gets one small file at a time, even while a large file is in flight.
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

// largeIsDueLocked reports whether the next request must carry a large file. Without this rule, a
// steady stream of small files would take every free slot. With one slot, the two kinds alternate.
func (q *queue) largeIsDueLocked(maxConn int) bool {
	if q.large.len() == 0 || q.largeSending > 0 {
		return false
	}
	if maxConn == 1 {
		return q.smallLast
	}
	return q.requests() >= maxConn-1
}

// mayStartSmallLocked reports whether the next batch may start. A partial batch may start while few
// are in flight, which keeps latency low. The first batch may start even if large files have reached
// the limiter's limit.
func (q *queue) mayStartSmallLocked() bool {
	switch {
	case q.smallSending == 0:
		return true
	case q.requests() >= q.limitLocked(), q.smallWeight >= underWayMost:
		return false
	}
	return q.smallSending < eagerConns || q.small.fills(q.batchSizeLocked(), q.batchBytesLocked())
}

// mayStartLargeLocked reports whether a large file may start. It leaves a quarter of the slots to
// small files, which would otherwise wait for a large transfer to end.
func (q *queue) mayStartLargeLocked() bool {
	return q.largeSending < max(1, q.limitLocked()*3/4) &&
		(q.requests() < q.limitLocked() || q.largeSending == 0)
}

// limitLocked returns how many requests may be in flight. A collector that accepts only single files
// gets the maximum.
func (q *queue) limitLocked() int {
	if q.kind == peerOriginal || q.noBatch {
		return q.limit.many
	}
	return q.limit.limit
}

// batchSizeLocked returns the maximum number of small files per request. It is 1 for a collector
// that is failing or may not support batches. Concurrent requests share the queue's room.
func (q *queue) batchSizeLocked() int {
	if q.kind != peerRelay || q.breaker.open() || q.noBatch {
		return 1
	}
	return min(batchFiles, max(batchLeast, q.room/(2*q.limitLocked())))
}

// batchBytesLocked returns the size of a full batch in bytes. A fast collector gets larger batches,
// because each request costs it syncs. On a slow link, a broken connection would repeat too much.
func (q *queue) batchBytesLocked() int64 {
	if q.pace >= batchFiles {
		return quickBytes
	}
	return batchBytes
}

// weightOf returns how much a batch of small files counts toward underWayMost. A file in memory
// counts its size. An open file holds a descriptor instead and counts a quarter of its size. That
// allows about 1,024 open files, or four batches of quickBytes. With fewer, the CPUs idle while the
// collector syncs.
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
