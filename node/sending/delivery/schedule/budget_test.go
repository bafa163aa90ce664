package schedule

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestBudget(t *testing.T) {
	const work = 100_000
	record := func(load int64, took time.Duration) func(*budget) {
		return func(b *budget) { b.record(epoch, load, took, time.Second) }
	}
	for _, c := range []struct {
		name   string
		change func(*budget)
		want   int64
	}{
		{"grows with a quick request", record(work, 2*time.Second), 3 * work},
		{"distrusts a very short sending time", record(work, time.Second), 12 * work},
		{"ignores a quick request with little to send", record(work/10, 2*time.Second), work},
		{"shrinks with a slow request", record(work, 5*time.Second), work * 3 / 4},
		{"shrinks by half at most", record(work, time.Minute), work / 2},
		{"halves once for concurrent failures", func(b *budget) { b.fail(work); b.fail(work) }, work / 2},
		{"survives a short pause", func(b *budget) { b.expire(epoch.Add(budgetLifetime)) }, work},
		{"expires", func(b *budget) { b.expire(epoch.Add(time.Hour)) }, initialBudget},
	} {
		b := budget{work: work, ceiling: maxBudget, measured: epoch}
		if c.change(&b); b.work != c.want {
			t.Errorf("%s: %d, want %d", c.name, b.work, c.want)
		}
	}
}

// Every request takes five seconds, whatever its size.
func TestBudgetRecoversAtABusyDisk(t *testing.T) {
	b := newBudget(0)
	for range 15 {
		b.record(epoch, b.work, 5*time.Second, ms)
	}
	if b.work < batchBytes {
		t.Errorf("a budget of %d bytes, want at least a full batch", b.work)
	}
}

func TestRateBoundsTheBudget(t *testing.T) {
	x := &fixture{Schedule: New[*testFile](Config{MaxRequests: 3, Rate: 1000, Rand: rand.New(rand.NewPCG(1, 2))}), free: unlimited}
	x.SetBatching(BatchingSupported)
	x.budget.record(epoch, 1000, ms, 0)
	x.add(2, 20_000)
	x.add(100, 400)
	if got := describe(x.dispatch(epoch)); got != "3 L" {
		t.Errorf("started %q, want a batch of two seconds and one large file", got)
	}
}

// At this rate, the file takes longer than the budget allows.
func TestFileWithinTheInitialBudgetOvertakesAtAnyRate(t *testing.T) {
	x := &fixture{Schedule: New[*testFile](Config{MaxRequests: 3, Rate: 1000, Rand: rand.New(rand.NewPCG(1, 2))}), free: unlimited}
	x.add(2, large)
	x.dispatch(epoch)
	x.add(1, initialBudget)
	if got := describe(x.dispatch(epoch)); got != "1" {
		t.Errorf("started %q beside a large file, want the small file", got)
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
	x.Fail(epoch.Add(-time.Minute), Failure{})
	x.add(2, large)
	started := x.dispatch(epoch)
	x.add(2, small)
	if got := describe(append(started, x.dispatch(epoch)...)); got != "L 1" {
		t.Errorf("started %q, want one trial of each kind", got)
	}
}

// With the initial budget, the file would wait until the upload has ended.
func TestMediumFileOvertakesAnUploadOnALAN(t *testing.T) {
	later := epoch.Add(time.Hour)
	for name, before := range map[string]func(*fixture){
		"after a pause": func(*fixture) {},
		"after failures": func(x *fixture) {
			for range 20 {
				x.add(1, small)
				x.Finish(epoch, x.dispatch(epoch)[0], Result{Failed: true})
			}
		},
	} {
		x := newFixture(30)
		before(x)
		x.add(1, 10<<30)
		x.dispatch(later)
		x.add(1, 100<<10)
		if got := describe(x.dispatch(later)); got != "1" {
			t.Errorf("%s: started %q beside a large file, want the medium file", name, got)
		}
	}
}

// The upload is slow because of its size, and not because of a busy disk.
func TestLongUploadDoesNotInflateTheMinimumBudget(t *testing.T) {
	const rate = 2000 // bytes per second
	b := budget{work: minBudget, ceiling: maxBudget}
	if b.record(epoch, 100*rate, 100*time.Second, time.Second); b.work > 4*rate {
		t.Errorf("a budget of %d bytes, want about three seconds of the link", b.work)
	}
}
