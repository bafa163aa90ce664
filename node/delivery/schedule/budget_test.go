package schedule

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestBudget(t *testing.T) {
	const work = 100_000
	for _, c := range []struct {
		name   string
		near   bool
		change func(*budget)
		want   int64
	}{
		{"grows with a quick request", false, func(b *budget) { b.record(epoch, work, time.Second) }, 3 * work},
		{"ignores a quick request with little to send", false, func(b *budget) { b.record(epoch, work/10, time.Second) }, work},
		{"shrinks with a slow request", false, func(b *budget) { b.record(epoch, work, 4*time.Second) }, work * 3 / 4},
		{"shrinks by half at most", false, func(b *budget) { b.record(epoch, work, time.Minute) }, work / 2},
		{"takes a slow, almost empty request for delay", false, func(b *budget) { b.record(epoch, 1000, time.Minute) }, work},
		{"tolerates a slow disk on a LAN", true, func(b *budget) { b.record(epoch, work, 11*time.Second) }, work},
		{"grows with the sending time", false, func(b *budget) { b.recordSending(work, 1500*ms, 500*ms) }, 4 * work},
		{"distrusts a very short sending time", false, func(b *budget) { b.recordSending(work, 2000*ms, 999*ms) }, 4 * work},
		{"distrusts a round trip above the delay", false, func(b *budget) { b.recordSending(work, 3000*ms, 1400*ms) }, 2 * work},
		{"does not shrink with the sending time", false, func(b *budget) { b.recordSending(work/10, 1500*ms, 500*ms) }, work},
		{"has no sending time for a duplicate", false, func(b *budget) { b.recordSending(work, 600*ms, 500*ms) }, work},
		{"has no sending time without a round trip", false, func(b *budget) { b.recordSending(work, time.Second, 0) }, work},
		{"ignores the sending time of a slow request", false, func(b *budget) { b.recordSending(work, 3500*ms, time.Second) }, work},
		{"ignores the sending time on a LAN", true, func(b *budget) { b.recordSending(work, 1500*ms, 500*ms) }, work},
		{"halves once for concurrent failures", false, func(b *budget) { b.fail(work); b.fail(work) }, work / 2},
		{"ignores a failure on a LAN", true, func(b *budget) { b.fail(work) }, work},
		{"survives a short pause", false, func(b *budget) { b.expire(epoch.Add(budgetLifetime)) }, work},
		{"expires", false, func(b *budget) { b.expire(epoch.Add(time.Hour)) }, initialBudget},
		{"does not expire on a LAN", true, func(b *budget) { b.expire(epoch.Add(time.Hour)) }, work},
	} {
		b := budget{work: work, ceiling: maxBudget, distant: !c.near, delay: time.Second, measured: epoch}
		if c.change(&b); b.work != c.want {
			t.Errorf("%s: %d, want %d", c.name, b.work, c.want)
		}
	}
}

func TestRateBoundsTheBudget(t *testing.T) {
	x := &fixture{Schedule: New[*testFile](Config{MaxRequests: 3, Rate: 1000, Rand: rand.New(rand.NewPCG(1, 2))}), free: unlimited}
	x.SetBatching(BatchingSupported)
	x.budget.record(epoch, 1000, ms)
	x.add(2, 10_000)
	x.add(100, 400)
	if got := describe(x.dispatch(epoch)); got != "3 L" {
		t.Errorf("started %q, want a batch of two seconds and one large file", got)
	}
}

func TestUrgentFileStartsBeyondTheLimit(t *testing.T) {
	x := newFixture(30)
	x.budget.set(minBudget)
	x.refill(true)
	x.dispatch(epoch)
	x.Add(&testFile{size: small, urgent: true})
	x.Add(&testFile{size: large, urgent: true})
	x.Add(&testFile{size: large, urgent: true})
	if got := describe(x.dispatch(epoch)); got != "1 L" {
		t.Errorf("started %q, want one small and one large urgent file", got)
	}
}

func TestNormalFilesGetEveryFifthRequest(t *testing.T) {
	for _, maxRequests := range []int{1, 4} {
		x := newFixture(maxRequests)
		x.add(20*MaxBatchFiles, small)
		for range 20 * MaxBatchFiles {
			x.Add(&testFile{size: small, urgent: true})
		}
		var order strings.Builder
		for order.Len() < 10 {
			for _, r := range x.dispatch(epoch) {
				order.WriteString(map[bool]string{true: "U", false: "n"}[r.Files[0].urgent])
			}
			x.finish(0)
		}
		if got := order.String(); got != "UUUUnUUUUn" {
			t.Errorf("%d slots: requests %s, want UUUUnUUUUn", maxRequests, got)
		}
	}
}

func TestSmallTrialDoesNotWaitForALargeOne(t *testing.T) {
	x := newFixture(4)
	x.Breaker.Fail(epoch.Add(-time.Minute), Failure{})
	x.add(2, large)
	started := x.dispatch(epoch)
	x.add(2, small)
	if got := describe(append(started, x.dispatch(epoch)...)); got != "L 1" {
		t.Errorf("started %q, want one trial of each kind", got)
	}
}
