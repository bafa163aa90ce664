package schedule

import (
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/retry"
)

func TestBreakerDelay(t *testing.T) {
	for _, c := range []struct {
		name    string
		failure Failure
		times   int // one minute apart
		state   State
		most    time.Duration // jitter takes up to a quarter off
	}{
		{"first failure", Failure{Policy: retry.Work}, 1, Failing, 250 * ms},
		{"third failure", Failure{Policy: retry.Work}, 3, Failing, time.Second},
		{"progress between failures", Failure{Policy: retry.Work, Progressed: true}, 9, Failing, 250 * ms},
		{"unreachable", Failure{Policy: retry.Poll, Unreachable: true}, 1, Unreachable, 150 * ms},
		{"requested delay", Failure{RetryAfter: 5 * time.Second}, 1, Failing, 5 * time.Second},
		{"excessive requested delay", Failure{RetryAfter: time.Hour}, 1, Failing, retry.Work.Limit()},
	} {
		x, now := newFixture(1), epoch
		for i := range c.times {
			now = epoch.Add(time.Duration(i) * time.Minute)
			x.Fail(now, c.failure)
			x.Fail(now, Failure{RetryAfter: time.Hour}) // a concurrent request is ignored
		}
		h := x.Health()
		if d := h.Until.Sub(now); h.State != c.state || d < c.most*3/4 || d > c.most || h.Since.Equal(epoch) == c.failure.Progressed {
			t.Errorf("%s: %+v with a delay of %s, want state %d and about %s", c.name, h, d, c.state, c.most)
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
	x.Suspect(epoch)
	want("with a request in flight", false)
	x.finish(0)
	want("suspected", true)
	want("with a probe in flight", false)
	x.EndProbe()
	x.Fail(epoch, Failure{Unreachable: true})
	want("during the backoff", false)
	x.EndBackoff(epoch)
	want("after the backoff", true)
}

func TestDelayAfterASignal(t *testing.T) {
	for name, c := range map[string]struct {
		signal func(*fixture, time.Time)
		short  bool
	}{
		"end":      {(*fixture).EndBackoff, false},
		"restart":  {(*fixture).RestartBackoff, true},
		"recovery": {func(x *fixture, now time.Time) { x.Recover(); x.Suspect(now) }, true},
	} {
		x, failure, signal := newFixture(1), Failure{Policy: retry.Rejected}, epoch.Add(24*time.Hour)
		for now := epoch; now.Before(signal); now = x.Health().Until {
			x.Fail(now, failure)
		}
		if c.signal(x, signal); !x.Health().Until.Equal(signal) {
			t.Errorf("%s: no attempt is due at once", name)
		}
		x.Fail(signal, failure)
		if delay := x.Health().Until.Sub(signal); delay < time.Second != c.short {
			t.Errorf("%s: the second attempt is %s after the signal", name, delay)
		}
	}
}

func TestEarlySignalIsFollowedByAFewProbes(t *testing.T) {
	x, failure, signal := newFixture(1), Failure{Policy: retry.Rejected, Unreachable: true}, epoch.Add(24*time.Hour)
	for now := epoch; now.Before(signal); now = x.Health().Until {
		x.Fail(now, failure)
	}
	x.EndBackoff(signal)
	var probes []float64
	for now := x.Health().Until; now.Before(signal.Add(10 * time.Minute)); now = x.Health().Until {
		probes = append(probes, now.Sub(signal).Seconds())
		x.Fail(now, failure)
	}
	if want := []float64{0, 3, 9, 27, 81}; !slices.Equal(probes, want) {
		t.Errorf("probes %v s after the signal, want %v", probes, want)
	}
}
