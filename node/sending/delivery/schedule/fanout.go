package schedule

// The limits of a single queue suit a few collectors. A broadcast to a thousand collectors would multiply
// them by a thousand, so the limits in this file apply as well.
const (
	// largeCluster is the number of collectors from which a queue saves connections and memory at the
	// expense of latency.
	largeCluster = 128
	// manyRequests is the number of requests of other queues from which batches share sharedBytes of memory.
	manyRequests = 32
	sharedBytes  = 16 << 20
	// minBuffered is the smallest share in bytes. Hung collectors therefore cannot stop another queue.
	minBuffered = 32 << 10
)

// SetClusterSize records how many collectors the queue's cluster has. In a large cluster, a partial batch
// waits for the batch in flight instead of opening another connection.
func (s *Schedule[F]) SetClusterSize(collectors int) { s.inLargeCluster = collectors >= largeCluster }

// SetOutboxRequests records how many requests the outbox has in flight, including those of this schedule.
func (s *Schedule[F]) SetOutboxRequests(n int) { s.otherRequests = n - s.inFlight.requests() }

// maxBuffered returns how many bytes the next batch may hold in memory. Its last file may exceed that.
func (s *Schedule[F]) maxBuffered() int64 {
	if s.otherRequests < manyRequests {
		return batchBytes
	}
	return max(minBuffered, sharedBytes/int64(s.otherRequests))
}
