package schedule

import "time"

const (
	// baseRequests is the number of requests that keeps a disk or a loss-free link busy. More requests
	// would make the batches smaller, and each batch costs the collector syncs.
	baseRequests = 4

	// budgetPerRequest is the budget that justifies a connection. Opening a connection costs
	// about 6 KiB, and each connection is compressed separately.
	budgetPerRequest = 64 << 10
	// budgetPerDistantExtra replaces it beyond baseRequests for a distant collector. Many connections that
	// are still opening would make the link look faster than it is.
	budgetPerDistantExtra = 128 << 10

	// slowConnection is the rate, in bytes per second, below which a request on a LAN is taken to wait for its
	// connection and not for the disk. Each file counts as fileWork bytes more, for its syncs and renames.
	slowConnection = 1 << 20
	fileWork       = 8 << 10
)

// concurrency decides how many requests may be in flight to one collector. That is baseRequests, unless
// a backlog waits for slow requests: packet loss or a shaper may then limit each connection. The limit
// never exceeds the number of connections that the budget justifies.
type concurrency struct {
	most  int // Config.MaxRequests
	extra int // requests beyond baseRequests
}

// limit returns how many requests may be in flight under the given budget.
func (c *concurrency) limit(p Path, budget int64) int {
	justified := budget / budgetPerRequest
	if justified > baseRequests && !p.Near {
		justified = baseRequests + (budget-baseRequests*budgetPerRequest)/budgetPerDistantExtra
	}
	return min(baseRequests+c.extra, max(1, int(justified)), c.most)
}

// record moves the limit by at most one after a successful request. backlog reports that enough files
// wait for another full request.
func (c *concurrency) record(r Result, p Path, budget int64, backlog bool) {
	n := c.limit(p, budget)
	switch {
	case !backlog || (p.Near && !isSlow(r)):
		n--
	case r.Took >= time.Second: // a quicker request would not repay another connection
		n++
	}
	c.extra = max(0, n-baseRequests)
}

// reset returns to baseRequests.
func (c *concurrency) reset() { c.extra = 0 }

func isSlow(r Result) bool {
	return float64(r.Bytes+fileWork*int64(r.Files)) < slowConnection*r.Took.Seconds()
}
