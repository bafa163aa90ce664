package schedule

import (
	"math/bits"
	"time"
)

// Parameters of the budget. Amounts are bytes of work; see workOf.
const (
	// flightTime is how long a request should take, in addition to the delay of the link.
	flightTime = 2 * time.Second
	// nearFlightTime replaces flightTime on a LAN. A slow request there usually means a busy disk,
	// which smaller batches would slow down further.
	nearFlightTime = 10 * time.Second

	initialBudget = 16 << 10 // two seconds at 64 kbit/s
	minBudget     = 4 << 10  // two seconds at 16 kbit/s
	maxBudget     = 1 << 30  // above every other limit

	// budgetPerRequest is the budget that justifies one more connection. A TLS handshake costs about
	// 6 KiB, and each connection is compressed separately.
	budgetPerRequest = 64 << 10
	// budgetPerExtraRequest replaces it beyond baseRequests. More connections help only on a lossy link.
	budgetPerExtraRequest = 192 << 10

	// budgetLifetime is the idle time after which the link counts as unknown again. A vehicle may
	// have moved from LTE to 2G in the meantime.
	budgetLifetime = time.Minute

	// maxImmediateBytes is the size of the largest body that is sent with its headers. A larger body
	// waits one round trip for 100 Continue.
	maxImmediateBytes = 64 << 10

	fileOverhead    = 100 // approximate bytes of headers and receipt per file
	requestOverhead = 500 // likewise, per request
)

// workOf returns the approximate size of a request before compression.
func workOf(files int, bytes int64) int64 {
	return bytes + int64(files)*fileOverhead + requestOverhead
}

// budget is the work that may be in flight to one collector: as much as the link delivers in
// flightTime plus its delay. It follows from the durations of requests, so it includes the effects
// of compression, packet loss and other traffic.
type budget struct {
	work     int64
	ceiling  int64         // upper bound of work
	distant  bool          // the collector is not known to be on the LAN
	delay    time.Duration // duration of an almost empty request; 0 if unknown
	measured time.Time     // end of the last successful request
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
// lowers it by half at most, because it may have included a handshake or a retransmission.
func (b *budget) record(now time.Time, load int64, took time.Duration) {
	took = max(took, time.Microsecond)
	switch {
	case b.delay == 0: // the first request includes the TCP and TLS handshakes
		b.delay = min(took/3, flightTime)
	case load <= minBudget || took < b.delay:
		b.delay = took
	}
	target := b.delay + nearFlightTime
	if b.distant {
		target = b.delay + flightTime
	}
	work, fitting := float64(b.work), float64(load)*target.Seconds()/took.Seconds()
	if took <= target {
		b.set(max(work, fitting))
	} else {
		b.set(min(work, max(work/2, fitting)))
	}
	b.measured = now
}

// recordSending raises the budget after a quick request that spent two round trips waiting: for the
// collector to ask for the body, and for the response. The link carried the request's own work in the
// remaining time, so it carries at least the proportional amount in flightTime.
//
// A remainder below a quarter of the request is too imprecise, and counts as a quarter.
func (b *budget) recordSending(own int64, took, roundTrip time.Duration) {
	sending := took - 2*min(roundTrip, b.delay)
	if !b.distant || roundTrip == 0 || sending <= 0 || took > b.delay+flightTime {
		return
	}
	b.set(max(float64(b.work), float64(own)*flightTime.Seconds()/max(sending, took/4).Seconds()))
}

// fail lowers the budget after a failed request, so that even a link that breaks often completes
// some requests. Concurrent requests, which began under the same budget, lower it only once.
func (b *budget) fail(began int64) {
	if b.distant {
		b.set(float64(min(b.work, began/2)))
	}
}

// expire forgets an old measurement. No request may be in flight.
func (b *budget) expire(now time.Time) {
	if b.distant && now.Sub(b.measured) > budgetLifetime {
		b.set(float64(min(b.work, initialBudget)))
	}
}

// requests returns how many concurrent requests the budget justifies.
func (b *budget) requests() int {
	base := min(b.work, (baseRequests-1)*budgetPerRequest)
	return 1 + int(base/budgetPerRequest+(b.work-base)/budgetPerExtraRequest)
}

// maxSmallSize returns the size of the largest file that fits into a batch. It is a power of two, so
// that it seldom changes.
func (b *budget) maxSmallSize() int64 {
	return min(MaxSmallSize, int64(1)<<(bits.Len64(uint64(b.work))-1))
}

// shareClock measures the link time that one batch has had, if all batches in flight get equal shares.
type shareClock struct {
	total time.Duration
	at    time.Time
}

// advance accounts for the time since the last call, during which batches were in flight.
func (c *shareClock) advance(now time.Time, batches int) {
	if batches > 0 && now.After(c.at) && !c.at.IsZero() {
		c.total += now.Sub(c.at) / time.Duration(batches)
	}
	c.at = now
}
