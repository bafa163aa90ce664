package disktest

import (
	"iter"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Steps returns the steps from 1 to last at which a sweep injects a fault. A full run gets every
// step. Any other run gets every stride-th step, and is recorded as a sample unless stride is 1.
//
// The sample begins at step 1 + offset%stride, so that the variants of a sweep can take different
// steps. It is never empty. A sweep that finds its end while it runs passes math.MaxInt as last.
func Steps(t testing.TB, last, stride, offset int) iter.Seq[int] {
	t.Helper()
	if stride > 1 {
		stride = tier.Sample(t, stride, 1)
	}
	return func(yield func(int) bool) {
		for n := 1 + offset%max(1, min(stride, last)); n <= last; n += stride {
			if !yield(n) {
				return
			}
		}
	}
}
