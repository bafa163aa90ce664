package schedule

import (
	"time"

	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// State says what a collector gets.
type State uint8

// The states of a collector.
const (
	Healthy     State = iota // gets regular requests
	Failing                  // gets a trial request with one file after each backoff
	Unreachable              // gets only probes, which carry no file
)

// Health describes a collector. The times are zero while it is healthy.
type Health struct {
	State State
	Since time.Time // of the first consecutive failure
	Until time.Time // no request or probe starts before this time
}

// OK reports whether the collector gets regular requests.
func (h Health) OK() bool { return h.State == Healthy }

func (h Health) due(now time.Time) bool { return !now.Before(h.Until) }

// Failure describes a failure of the collector as a whole.
type Failure struct {
	Policy      retry.Policy  // supplies the backoff
	RetryAfter  time.Duration // the delay that the collector requested; 0 for none
	Unreachable bool          // no connection could be opened, or a probe failed
	// Progressed reports that the link worked for a while before it broke, so a new outage begins.
	Progressed bool
}

// A signal to end the backoff may come early: a returning site sends its heartbeat before its tunnel is open.
// For signalLifetime, an unreachable collector is therefore probed again after twice the time since the signal,
// or after minSignalDelay. That is at most four more probes.
const (
	signalLifetime = time.Minute
	minSignalDelay = 3 * time.Second
)

// breaker is a circuit breaker that holds requests back while the collector fails.
type breaker struct {
	Health
	backoff  retry.Backoff
	signaled time.Time // when EndBackoff last ended a backoff
	probing  bool      // a probe is in flight
}

// Health returns the collector's health.
func (s *Schedule[F]) Health() Health { return s.breaker.Health }

// Fail records a failure of the collector and starts a backoff. Failures during a backoff are ignored, so
// concurrent requests count as one failure.
func (s *Schedule[F]) Fail(now time.Time, f Failure) {
	b := &s.breaker
	if !b.due(now) {
		return
	}
	if b.OK() || f.Progressed {
		b.Since = now
		b.backoff.Reset()
	}
	b.State = Failing
	delay := b.backoff.Next(f.Policy)
	if f.Unreachable {
		b.State = Unreachable
		if since := now.Sub(b.signaled); since < signalLifetime {
			delay = min(delay, max(2*since, minSignalDelay))
		}
	}
	b.Until = now.Add(atLeastRequested(delay, f.RetryAfter))
}

// atLeastRequested returns delay, or the delay that a collector has requested if that is longer. A
// collector cannot stop its queue for longer than a failed upload does.
func atLeastRequested(delay, requested time.Duration) time.Duration {
	return max(delay, min(requested, retry.Work.Limit()))
}

// Suspect marks the collector as unreachable on the strength of a hint, such as gossip. If it was
// healthy, a probe is due at once.
func (s *Schedule[F]) Suspect(now time.Time) {
	b := &s.breaker
	if b.OK() {
		b.Health = Health{Since: now, Until: now}
		b.backoff.Reset()
	}
	b.State = Unreachable
}

// Recover marks the collector as healthy.
func (s *Schedule[F]) Recover() { s.breaker.Health = Health{} }

// EndBackoff makes the next probe or trial request due at once. An unreachable collector gets a few
// more probes. The long delays then continue, so a frequent signal costs little.
func (s *Schedule[F]) EndBackoff(now time.Time) {
	if !s.breaker.OK() {
		s.breaker.Until = now
		s.breaker.signaled = now
	}
}

// RestartBackoff is like EndBackoff, but further delays start at their minimum. It is for news that the
// collector itself has returned.
func (s *Schedule[F]) RestartBackoff(now time.Time) {
	s.EndBackoff(now)
	s.breaker.backoff.Reset()
}

// RetryAt returns when the next probe or trial request may start. ok is false if the collector is
// healthy, or if a request or probe has to end first.
func (s *Schedule[F]) RetryAt() (at time.Time, ok bool) {
	b := &s.breaker
	blocking := s.inFlight.requests()
	if b.State == Failing { // see takeTrial
		blocking = s.inFlight.small
	}
	return b.Until, !b.OK() && blocking == 0 && !b.probing
}

// StartProbe reports whether an unreachable collector is due for a probe. If so, no request starts
// until the owner calls EndProbe.
func (s *Schedule[F]) StartProbe(now time.Time) bool {
	at, ok := s.RetryAt()
	if !ok || now.Before(at) || s.breaker.State != Unreachable {
		return false
	}
	s.breaker.probing = true
	return true
}

// EndProbe records the end of a probe. The owner reports its result with Fail or Recover.
func (s *Schedule[F]) EndProbe() { s.breaker.probing = false }
