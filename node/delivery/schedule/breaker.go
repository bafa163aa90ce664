package schedule

import (
	"math/rand/v2"
	"time"
)

// MaxBackoff is the longest delay before a retry, unless a [Failure] is metered. It also caps the delay that a collector requests.
const MaxBackoff = 30 * time.Second

const (
	minBackoff = 250 * time.Millisecond

	// minPoll and maxPoll bound the delay for a collector that is unreachable or not ready yet.
	// Probes are cheap, and queued files should arrive within a second of the collector's return.
	// The delay grows with the length of the outage.
	minPoll = 150 * time.Millisecond
	maxPoll = 900 * time.Millisecond

	// outageShare is the ratio between the length of an outage and the next delay. Backoff thus
	// prolongs an outage by 5 % at most.
	outageShare = 20

	// These limits apply where traffic may cost money. A failed connect costs up to 540 bytes, and a TLS
	// handshake about 7 KB. A client node also ends the delay when it reaches its server again.
	maxMeteredPoll  = 5 * time.Minute
	maxMeteredRetry = 15 * time.Minute
	// maxMeteredReuse is shorter than the time for which an idle connection stays open, so the next
	// attempt needs no handshake.
	maxMeteredReuse = 9 * time.Minute

	// A probe that fails after a TLS handshake costs ten times as much as a failed connect. Each such probe
	// lengthens the delay by a quarter, up to maxMeteredHandshake. The length of the outage does not count,
	// so one broken handshake after a long time without a link causes no long delay.
	maxMeteredHandshake = 30 * time.Minute
	handshakeGrowth     = 4
)

// quickRetries limits the delays after [Breaker.EndBackoff]. The signal may come early: the heartbeat of a
// returning site arrives before its tunnel is open.
var quickRetries = [...]time.Duration{3 * time.Second, 6 * time.Second, 15 * time.Second, 45 * time.Second}

// Backoff returns the delay after the n-th consecutive failure. Its upper bound doubles from 250 ms
// to MaxBackoff. The delay is drawn from the upper half of the range, so that senders do not retry
// in step. An n below 1 counts as 1.
func Backoff(n int, rng *rand.Rand) time.Duration {
	d := MaxBackoff
	if n < 8 {
		d = minBackoff << max(0, n-1)
	}
	return d/2 + time.Duration(rng.Int64N(int64(d/2+1)))
}

// Health is the state of a [Breaker].
type Health uint8

// The states of a collector.
const (
	Healthy     Health = iota // gets regular requests
	Failing                   // gets a trial request with one file after each backoff
	Unreachable               // gets only probes, which carry no file
)

// Failure describes a failure of the collector as a whole.
type Failure struct {
	Unreachable bool          // no connection could be opened, or a probe failed
	NotReady    bool          // the collector responds and may become ready at any time
	RetryAfter  time.Duration // the delay that the collector requested; 0 for none
	// Metered reports that the attempt may have left the LAN, so a long outage needs longer delays.
	Metered bool
	// Connected reports that a probe failed only after it had opened a connection.
	Connected bool
	// Cheap reports that the connection stays open, and that the next attempt carries no file.
	Cheap bool
	// Progressed reports that the link worked for a while before it broke. The breaker then resets its
	// failure count and the start time of the outage.
	Progressed bool
}

// Breaker is a circuit breaker that limits requests to a failing collector.
type Breaker struct {
	rand           *rand.Rand
	health         Health
	failures       int             // consecutive
	handshakeDelay time.Duration   // after the last metered probe that cost a handshake
	quick          []time.Duration // the rest of quickRetries
	since          time.Time       // time of the first consecutive failure
	until          time.Time       // no request or probe starts before this time
}

// Health returns the collector's state.
func (b *Breaker) Health() Health { return b.health }

// Open reports whether the collector gets only probes or trial requests.
func (b *Breaker) Open() bool { return b.health != Healthy }

// Since returns when an open breaker opened.
func (b *Breaker) Since() time.Time { return b.since }

// Until returns the end of an open breaker's current backoff.
func (b *Breaker) Until() time.Time { return b.until }

// Fail opens the breaker and starts a backoff. Failures during a backoff are ignored, so concurrent
// requests count as one failure.
func (b *Breaker) Fail(now time.Time, f Failure) {
	if b.Open() && now.Before(b.until) {
		return
	}
	if !b.Open() || f.Progressed {
		b.since, b.failures, b.handshakeDelay = now, 0, 0
	}
	b.health = Failing
	if f.Unreachable {
		b.health = Unreachable
	}
	b.failures++
	delay, share := Backoff(b.failures, b.rand), now.Sub(b.since)/outageShare
	if f.Unreachable || f.NotReady {
		delay = b.jitter(min(max(share, minPoll), maxPoll))
	}
	if f.Metered {
		metered := b.meteredDelay(f, share)
		if len(b.quick) > 0 && (f.Unreachable || f.NotReady || f.Cheap) { // a rejection is likely to recur, at the cost of a file
			metered, b.quick = min(metered, b.quick[0]), b.quick[1:]
		}
		if metered > maxPoll {
			delay = max(delay, b.jitter(metered))
		}
	}
	b.until = now.Add(max(delay, min(f.RetryAfter, MaxBackoff)))
}

// meteredDelay returns the delay that the cost of a failed attempt calls for. share is the delay for the
// length of the outage.
func (b *Breaker) meteredDelay(f Failure, share time.Duration) time.Duration {
	switch {
	case f.Cheap:
		return min(share, maxMeteredReuse)
	case f.Connected:
		b.handshakeDelay = min(max(b.handshakeDelay+b.handshakeDelay/handshakeGrowth, maxPoll), maxMeteredHandshake)
		return b.handshakeDelay
	case f.Unreachable:
		return min(share, maxMeteredPoll)
	}
	return min(share, maxMeteredRetry)
}

// Suspect marks the collector as unreachable on the strength of a hint, such as gossip. If it was
// healthy, a probe is due at once.
func (b *Breaker) Suspect(now time.Time) {
	if !b.Open() {
		b.failures, b.since, b.until = 1, now, now
	}
	b.health = Unreachable
}

// EndBackoff makes the next probe or trial request due at once, and restarts the doubling. On a metered link,
// the attempts of the next minute follow quickly, unless the collector rejects a file.
func (b *Breaker) EndBackoff(now time.Time) {
	b.failures, b.until, b.quick = min(b.failures, 1), now, quickRetries[:]
}

// Reset marks the collector as healthy.
func (b *Breaker) Reset() { *b = Breaker{rand: b.rand} }

// jitter shortens a delay by up to a third.
func (b *Breaker) jitter(d time.Duration) time.Duration {
	return d - time.Duration(b.rand.Int64N(int64(d/3)))
}

func (b *Breaker) due(now time.Time) bool { return !now.Before(b.until) }
