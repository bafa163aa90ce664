package schedule

import (
	"math/rand/v2"
	"testing"
	"time"
)

const ms = time.Millisecond

func TestBackoffDoublesToItsLimit(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for n, want := range map[int]time.Duration{0: 250 * ms, 1: 250 * ms, 2: 500 * ms, 7: 16 * time.Second, 8: MaxBackoff, 1000: MaxBackoff} {
		for range 50 {
			if d := Backoff(n, rng); d < want/2 || d > want {
				t.Fatalf("Backoff(%d) = %s, want %s to %s", n, d, want/2, want)
			}
		}
	}
}

func TestBreakerDelay(t *testing.T) {
	for _, c := range []struct {
		name     string
		failure  Failure
		times    int // one minute apart
		health   Health
		min, max time.Duration
	}{
		{"first failure", Failure{}, 1, Failing, 125 * ms, 250 * ms},
		{"third failure", Failure{}, 3, Failing, 500 * ms, time.Second},
		{"unreachable", Failure{Unreachable: true}, 1, Unreachable, 100 * ms, minPoll},
		{"long outage", Failure{Unreachable: true}, 20, Unreachable, 600 * ms, maxPoll},
		{"not ready", Failure{NotReady: true}, 20, Failing, 600 * ms, maxPoll},
		{"requested delay", Failure{RetryAfter: 5 * time.Second}, 1, Failing, 5 * time.Second, 5 * time.Second},
		{"excessive requested delay", Failure{RetryAfter: time.Hour}, 1, Failing, MaxBackoff, MaxBackoff},
	} {
		b, now := &newFixture(1).Breaker, epoch
		for i := range c.times {
			now = epoch.Add(time.Duration(i) * time.Minute)
			b.Fail(now, c.failure)
			b.Fail(now, Failure{RetryAfter: time.Hour}) // a concurrent request is ignored
		}
		if d := b.Until().Sub(now); b.Health() != c.health || d < c.min || d > c.max || !b.Since().Equal(epoch) {
			t.Errorf("%s: health %d since %v with a delay of %s, want %d and %s to %s", c.name, b.Health(), b.Since(), d, c.health, c.min, c.max)
		}
	}
}

func TestOneProbeAtATime(t *testing.T) {
	x := newFixture(4)
	want := func(when string, want bool) {
		t.Helper()
		if got := x.StartProbe(epoch); got != want {
			t.Fatalf("%s: StartProbe = %t, want %t", when, got, want)
		}
	}
	want("healthy", false)
	x.add(1, small)
	x.dispatch(epoch)
	x.Breaker.Suspect(epoch)
	want("with a request in flight", false)
	x.finish(0)
	want("suspected", true)
	want("with a probe in flight", false)
	x.EndProbe()
	x.Breaker.Fail(epoch, Failure{Unreachable: true})
	want("during the backoff", false)
	x.Breaker.EndBackoff(epoch)
	want("after the backoff", true)
}

func TestAttemptsDuringALongOutage(t *testing.T) {
	for _, c := range []struct {
		name     string
		failure  Failure
		outage   time.Duration
		attempts int           // at most
		delay    time.Duration // at most
	}{
		{"LAN", Failure{Unreachable: true}, 24 * time.Hour, 150_000, maxPoll},
		{"short silence", Failure{Unreachable: true, Metered: true}, 20 * time.Second, 100, time.Second},
		{"no connection", Failure{Unreachable: true, Metered: true}, 24 * time.Hour, 600, 5 * time.Minute},
		{"failed handshake", Failure{Unreachable: true, Connected: true, Metered: true}, 24 * time.Hour, 100, 30 * time.Minute},
		{"rejected requests", Failure{Metered: true}, 24 * time.Hour, 250, 15 * time.Minute},
		{"progress between cuts", Failure{Metered: true, Progressed: true}, time.Hour, 30_000, minBackoff},
	} {
		b, attempts, longest := &newFixture(1).Breaker, 0, time.Duration(0)
		for now := epoch; now.Sub(epoch) < c.outage; now = b.Until() {
			b.Fail(now, c.failure)
			attempts, longest = attempts+1, max(longest, b.Until().Sub(now))
		}
		if attempts > c.attempts || longest > c.delay {
			t.Errorf("%s: %d attempts up to %s apart, want at most %d and %s", c.name, attempts, longest, c.attempts, c.delay)
		}
	}
}

// A vehicle's link returns after a day, and the first probe fails after its handshake.
func TestDelayStaysShortWhenALinkReturns(t *testing.T) {
	b, now := &newFixture(1).Breaker, epoch
	for ; now.Sub(epoch) < 24*time.Hour; now = b.Until() {
		b.Fail(now, Failure{Unreachable: true, Metered: true})
	}
	b.Fail(now, Failure{Unreachable: true, Connected: true, Metered: true})
	if delay := b.Until().Sub(now); delay > maxPoll {
		t.Errorf("the next probe is due in %v", delay)
	}
}

// The table shows that a site has returned, but its tunnel opens 20 s later.
func TestEarlySignalIsFollowedByQuickProbes(t *testing.T) {
	for _, f := range []Failure{{Unreachable: true, Metered: true}, {Unreachable: true, Connected: true, Metered: true}} {
		b := &newFixture(1).Breaker
		failUntil := func(from, until time.Time) {
			for now := from; now.Before(until); now = b.Until() {
				b.Fail(now, f)
			}
		}
		signal := epoch.Add(24 * time.Hour)
		failUntil(epoch, signal)
		b.EndBackoff(signal)
		failUntil(signal, signal.Add(20*time.Second))
		if next := b.Until().Sub(signal); next > 70*time.Second {
			t.Errorf("%+v: the next probe is %v after the signal", f, next)
		}
		failUntil(b.Until(), signal.Add(2*time.Minute))
		if next := b.Until().Sub(signal); next < 3*time.Minute {
			t.Errorf("%+v: the probes stay frequent; the next is %v after the signal", f, next)
		}
	}
}

// Each trial request to a collector with a full disk carries a file over the metered link.
func TestSignalIsFollowedByOneTrialRequest(t *testing.T) {
	b, rejected := &newFixture(1).Breaker, Failure{Metered: true}
	signal := epoch.Add(24 * time.Hour)
	for now := epoch; now.Before(signal); now = b.Until() {
		b.Fail(now, rejected)
	}
	b.EndBackoff(signal)
	b.Fail(signal, rejected)
	if next := b.Until().Sub(signal); next < maxMeteredRetry/2 {
		t.Errorf("the second trial request is %v after the signal", next)
	}
}
