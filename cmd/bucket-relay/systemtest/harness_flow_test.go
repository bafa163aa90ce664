package systemtest

import (
	"math"
	"slices"
	"sync"
	"testing"
	"time"
)

// flow drops files into an outbox at a steady pace until it is stopped. Only the test's goroutine
// may call its methods.
type flow struct {
	samples  *samples
	producer *producer
	end      chan struct{}
	ended    chan struct{}
	once     sync.Once
}

// startFlow starts a flow. pace is the time between two files.
func startFlow(t testing.TB, out *outbox, seed uint64, pace time.Duration) *flow {
	t.Helper()
	s := newSamples(seed)
	f := &flow{samples: s, producer: newProducer(t, out.dir, s), end: make(chan struct{}), ended: make(chan struct{})}
	go f.run(pace)
	t.Cleanup(f.stop)
	return f
}

func (f *flow) run(pace time.Duration) {
	defer close(f.ended)
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for {
		select {
		case <-f.end:
			return
		case <-tick.C:
			f.producer.drop(1)
		}
	}
}

// stop ends the flow. f.samples.made() is then the total number of files.
func (f *flow) stop() {
	f.once.Do(func() { close(f.end) })
	<-f.ended
}

// checkAll stops the flow and checks that every inbox has every file, once.
func (f *flow) checkAll(t testing.TB, out *outbox, readers ...*reader) {
	t.Helper()
	f.stop()
	for _, r := range readers {
		r.await(2*waitLimit, f.samples.made())
	}
	out.awaitEmpty(waitLimit)
	for _, r := range readers {
		r.check(f.samples.made())
	}
}

// share returns the number of files published during span divided by the number dropped. The ratio
// does not depend on how fast the producer runs.
func (f *flow) share(r *reader, span time.Duration) float64 {
	seen, made := r.seen(), f.samples.made()
	timer := time.NewTimer(span)
	<-timer.C
	return float64(r.seen()-seen) / float64(f.samples.made()-made)
}

// durations is a set of measured durations.
type durations []time.Duration

// quantile returns the duration that the given share of the values does not exceed. 0.5 is the median.
func (s durations) quantile(share float64) time.Duration {
	sorted := slices.Sorted(slices.Values(s))
	i := int(math.Ceil(share*float64(len(sorted)))) - 1 // the nearest rank
	return sorted[max(i, 0)]
}

// meets reports whether the durations are within limit. One value in twenty (at least one) may be up to
// twice the limit, because virtual machines stall occasionally and in a small sample the p99 is the maximum.
func (s durations) meets(limit time.Duration) bool {
	sorted := slices.Sorted(slices.Values(s))
	most := len(sorted) - 1
	return sorted[most] <= 2*limit && sorted[max(0, most-max(1, len(sorted)/20))] <= limit
}
