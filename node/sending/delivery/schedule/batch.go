package schedule

// Small files are batched, because the CPU cost of a request exceeds their disk cost. A large file
// gets its own request.
const (
	// MaxSmallSize is the size in bytes of the largest file that may be part of a batch.
	MaxSmallSize = 256 << 10
	// MaxBufferedSize is the size in bytes of the largest file that is in memory while it is sent.
	// A larger file holds a file descriptor instead.
	MaxBufferedSize = 64 << 10
	// MaxBatchFiles is the maximum number of files in a request.
	MaxBatchFiles = 512
)

const (
	minBatchFiles  = 64       // minimum files in a full batch when many requests are in flight
	batchBytes     = 4 << 20  // bytes in a full batch, and the most that a batch buffers
	fastBatchBytes = 16 << 20 // bytes in a full batch for a fast collector

	// minDescriptors is how many files a queue's only batch may open even if no descriptors are
	// free. An unresponsive collector that holds many descriptors thus blocks no other collector.
	minDescriptors = 16
)

// IsLarge reports whether a file of the given size needs a request of its own on every link.
func IsLarge(size int64) bool { return size > MaxSmallSize }

// batchLimit is the size at which a batch is full.
type batchLimit struct {
	files int
	bytes int64 // the last file of a batch may exceed it
	work  int64 // the batch's share of the budget; the last file may exceed it too
}

func (b batchLimit) reachedBy(files int, bytes int64) bool {
	fillsShare := files > 0 && workOf(files, bytes) >= b.work
	return files >= b.files || bytes >= b.bytes || fillsShare
}

// batchLimit returns the current size of a full batch. It is one file for a collector that is
// failing or may not support batches. Concurrent requests share the loaded files and the budget.
//
// A fast collector gets more bytes, because each request costs it syncs.
func (s *Schedule[F]) batchLimit() batchLimit {
	limit := batchLimit{files: 1, bytes: batchBytes, work: s.budget.work / int64(s.Limit())}
	if s.batching == BatchingSupported && s.breaker.OK() {
		limit.files = min(MaxBatchFiles, max(minBatchFiles, s.maxLoaded/(2*s.Limit())))
	}
	if s.pace >= MaxBatchFiles {
		limit.bytes = fastBatchBytes
	}
	return limit
}

// cutBatch returns how many of the leading small files form the next batch, and how many file
// descriptors they need.
//
// Including its files in flight, a queue holds no more descriptors than it leaves for other queues,
// because its collector may be slow.
func (s *Schedule[F]) cutBatch(files []F, limit batchLimit, freeDescriptors int) (n, descriptors int) {
	allowed := (freeDescriptors - s.inFlight.unbuffered) / 2
	if s.inFlight.small == 0 { // no batch in flight would wake the owner later
		allowed = max(allowed, minDescriptors)
	}
	var bytes, buffered int64
	for n < len(files) && !limit.reachedBy(n, bytes) && buffered < s.maxBuffered() {
		size := files[n].Size()
		switch {
		case n > 0 && size > s.budget.work: // an interrupted upload is resumed only if it is sent alone
			return n, descriptors
		case size <= MaxBufferedSize:
			buffered += size
		case descriptors >= allowed:
			return n, descriptors
		default:
			descriptors++
		}
		n++
		bytes += size
	}
	return n, descriptors
}
