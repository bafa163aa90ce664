package schedule

import (
	"math/bits"
	"time"
)

// Parameters of the budget. Amounts are bytes of work; see workOf.
const (
	// flightTime is how long a request should take, in addition to the round trip.
	flightTime = 2 * time.Second

	initialBudget = 16 << 10 // two seconds at 64 kbit/s
	minBudget     = 4 << 10  // two seconds at 16 kbit/s
	maxBudget     = 1 << 30  // above every other limit

	// budgetLifetime is the idle time after which the link counts as unknown again. A vehicle may
	// have moved from LTE to 2G in the meantime.
	budgetLifetime = time.Minute

	fileOverhead    = 100 // approximate bytes of metadata and receipt per file
	requestOverhead = 500 // likewise, per request
)

// workOf returns the approximate size of a request before compression.
func workOf(files int, bytes int64) int64 {
	return bytes + int64(files)*fileOverhead + requestOverhead
}

// budget is the work that may be in flight to one collector: as much as the link delivers in
// flightTime plus a round trip. It follows from the durations of requests, so it includes the effects
// of compression, packet loss and other traffic.
type budget struct {
	work     int64
	ceiling  int64     // upper bound of work
	measured time.Time // end of the last successful request
	// least is the time that even the smallest requests have needed. If a busy disk makes it exceed
	// flightTime, a small budget would only slow the collector down further.
	least time.Duration
}

// newBudget returns the budget for an unknown link. rate is Config.Rate.
func newBudget(rate int64) budget {
	b := budget{ceiling: maxBudget}
	if rate > 0 {
		b.ceiling = int64(min(float64(rate)*flightTime.Seconds(), maxBudget))
	}
	b.set(initialBudget)
	return b
}

func (b *budget) set(work float64) { b.work = int64(min(max(work, minBudget), float64(b.ceiling))) }

// record adjusts the budget after a successful request. load is the work that shared the link during
// the request, including its own.
//
// A quick request can only raise the budget, because there may have been little to send. A slow one
// lowers it by half at most, because it may have included a new connection or a retransmission.
func (b *budget) record(now time.Time, load int64, took, roundTrip time.Duration) {
	// The link sent nothing while the request waited for its response. A remainder below a quarter of the
	// request is too imprecise.
	sending := max(took-roundTrip, took/4, time.Microsecond)
	smallest := b.work <= minBudget && load <= minBudget+initialBudget // a large file is slow because of its size
	if smallest || sending < b.least {
		b.least = sending
	}
	target := max(flightTime+roundTrip, 2*b.least)
	work := float64(b.work)
	fitting := float64(load) * target.Seconds() / sending.Seconds()
	if sending <= target {
		b.set(max(work, fitting))
	} else {
		b.set(min(work, max(work/2, fitting)))
	}
	b.measured = now
}

// fail lowers the budget after a failed request, so that even a link that breaks often completes
// some requests. Concurrent requests, which began under the same budget, lower it only once.
func (b *budget) fail(began int64) { b.set(float64(min(b.work, began/2))) }

// expire forgets an old measurement. No request may be in flight.
func (b *budget) expire(now time.Time) {
	if now.Sub(b.measured) > budgetLifetime {
		b.set(float64(min(b.work, initialBudget)))
	}
}

// maxSmallSize returns the size of the largest file that fits into a batch. It is a power of two, so
// that it seldom changes. A file within initialBudget is small on every link, so it never waits for a
// large file.
func (b *budget) maxSmallSize() int64 {
	return min(max(int64(1)<<(bits.Len64(uint64(b.work))-1), initialBudget), MaxSmallSize)
}
