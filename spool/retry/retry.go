package retry

import (
	"cmp"
	"math/rand/v2"
	"time"
)

// meteredLimit is the longest delay on a link whose traffic may cost money. It keeps a site that is
// offline, rejected or misconfigured below 10 MB a day.
const meteredLimit = 15 * time.Minute

// outageShare is the ratio between the time that a loop has waited and its next delay.
const outageShare = 20

// Policy selects the delays for one kind of failure.
type Policy uint8

const (
	// Poll is for a cheap check on this machine or its LAN. The loop notices a recovery within a second.
	Poll Policy = iota
	// Control is for a request between the members of a network, such as a write that needs a leader.
	// It also suits a command for which a user waits.
	Control
	// Unavailable is for a cheap request over a link that may be metered, to a server that expects to
	// recover soon, such as a member without a leader.
	Unavailable
	// Work is for an attempt that repeats real work, such as an upload or a write to a full disk.
	Work
	// Offline is for a connection that could not be opened over a link that may be metered. An attempt
	// costs a few hundred bytes.
	Offline
	// Rejected is for a request that failed after its connection was opened, over a link that may be
	// metered. An attempt costs a TLS handshake of about 8 KB.
	Rejected
	// Unsupported is for an optional feature that a peer has declined, such as compression. Work continues
	// without the feature meanwhile.
	Unsupported
	// Await is for a query on the LAN about work that may take any time, such as the processing of a file.
	Await
	// AwaitMetered is Await over a link that may be metered.
	AwaitMetered
	// Imminent is for a query on the LAN about an event that is due within a few round trips, such as a new connection.
	Imminent
	// Unwritable is for a file that tests whether an operator has repaired a directory of an inbox.
	Unwritable
	// WastedUpload replaces Unwritable for a large file that the inbox rejects only after its upload.
	WastedUpload
	// FailingWorker is for a file that tests whether a worker still fails every file.
	FailingWorker

	policyCount
)

// curve holds the numbers of a policy.
type curve struct{ first, plateau, limit time.Duration }

func (p Policy) curve() curve {
	return [policyCount]curve{
		Poll:          {150 * time.Millisecond, 150 * time.Millisecond, 900 * time.Millisecond},
		Control:       {100 * time.Millisecond, 5 * time.Second, 5 * time.Second},
		Unavailable:   {250 * time.Millisecond, 5 * time.Second, 30 * time.Second},
		Work:          {250 * time.Millisecond, 30 * time.Second, 30 * time.Second},
		Offline:       {150 * time.Millisecond, 150 * time.Millisecond, meteredLimit / 18},
		Rejected:      {250 * time.Millisecond, time.Second, meteredLimit},
		Unsupported:   {2 * time.Second, 6 * time.Hour, 6 * time.Hour},
		Await:         {time.Second, 30 * time.Second, 30 * time.Second},
		AwaitMetered:  {time.Minute, 5 * time.Minute, meteredLimit},
		Imminent:      {5 * time.Millisecond, 5 * time.Millisecond, 500 * time.Millisecond},
		Unwritable:    {time.Minute, time.Minute, time.Minute},
		WastedUpload:  {30 * time.Minute, 12 * time.Hour, 12 * time.Hour},
		FailingWorker: {15 * time.Second, 5 * time.Minute, 5 * time.Minute},
	}[p]
}

// Limit returns the policy's longest delay.
func (p Policy) Limit() time.Duration { return p.curve().limit }

// LimitAfter returns the longest delay of a loop that has failed for the given time.
func (p Policy) LimitAfter(outage time.Duration) time.Duration {
	return min(max(p.curve().plateau, outage/outageShare), p.Limit())
}

// Delay returns the delay after the n-th consecutive failure, for a caller that stores only a count.
// The delay doubles up to the policy's plateau. An n below 1 counts as 1. See [Backoff.Rand] for rng.
func (p Policy) Delay(n int, rng *rand.Rand) time.Duration {
	return jitter(p.curve().doubled(n), rng)
}

func (c curve) doubled(n int) time.Duration {
	d := c.first
	for ; n > 1 && d < c.plateau; n-- {
		d *= 2
	}
	return min(d, c.plateau)
}

// Backoff holds the state of one retry loop. The zero value is ready to use. A Backoff is not safe for
// concurrent use.
type Backoff struct {
	// Rand is the source of jitter, which shortens each delay by up to a quarter so that nodes do not
	// retry in step. Nil selects the global source.
	Rand *rand.Rand

	// Each policy has its own history. One failed handshake after a day without a link therefore causes
	// no long delay.
	failures [policyCount]int
	waited   [policyCount]time.Duration
}

// Next counts a failure and returns the delay before the next attempt. The delay is positive and at
// most p.Limit().
func (b *Backoff) Next(p Policy) time.Duration {
	c := p.curve()
	b.failures[p]++
	d := jitter(min(max(c.doubled(b.failures[p]), b.waited[p]/outageShare), c.limit), b.Rand)
	b.waited[p] += d
	return d
}

// Reset forgets all failures. Call it after a success.
func (b *Backoff) Reset() { *b = Backoff{Rand: b.Rand} }

func jitter(d time.Duration, rng *rand.Rand) time.Duration {
	if rng == nil {
		return d - rand.N(d/4)
	}
	return d - time.Duration(rng.Int64N(int64(d/4)))
}

// Polling holds the intervals at which a sender asks a worker that does not respond.
type Polling struct {
	First time.Duration // the interval after a change
	Busy  time.Duration // the longest interval while there is unfinished work
	Quiet time.Duration // the longest interval otherwise, as when files only await their retries
}

// WorkerPolling returns the intervals for a worker on the LAN, or beyond a link that may be metered.
func WorkerPolling(isNear bool) Polling {
	if isNear {
		return Polling{First: 200 * time.Millisecond, Busy: time.Second, Quiet: 10 * time.Second}
	}
	return Polling{First: 2 * time.Second, Busy: time.Minute, Quiet: meteredLimit}
}

// Next returns the interval before the next poll, and the value of planned for the poll after it. planned is zero at the
// start, and First after a change. The interval doubles with each poll, up to its limit.
func (p Polling) Next(planned time.Duration, isBusy bool) (interval, following time.Duration) {
	limit := p.Quiet
	if isBusy {
		limit = p.Busy
	}
	interval = min(cmp.Or(planned, p.Busy), limit)
	return interval, 2 * interval
}
