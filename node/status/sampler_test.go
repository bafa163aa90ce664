package status

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A reader may wait for a webhook or a hung disk.
func TestBlockedReaderDelaysNoSampleAndContinuesWithTheLatest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sampler, began := NewSampler(func() Snapshot { return Snapshot{} }), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 11*Interval+time.Second)
		defer cancel()
		var seen []time.Duration
		var wg sync.WaitGroup
		wg.Go(func() { sampler.Loop(ctx) })
		synctest.Wait()
		sampler.Follow(ctx, func(s *Snapshot) {
			if seen = append(seen, s.Time.Sub(began)); len(seen) == 1 {
				time.Sleep(10*Interval + time.Second)
			}
		})
		wg.Wait()
		if want := []time.Duration{0, 10 * Interval, 11 * Interval}; !slices.Equal(seen, want) {
			t.Errorf("the reader got the samples of %v, want %v", seen, want)
		}
	})
}
