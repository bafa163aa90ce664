package disktest

import (
	"iter"
	"math"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The sample of a quick run.
const (
	quickThinning = 5  // it has one in this many steps of the standard sample
	quickSteps    = 20 // it has at most this many steps, if the sweep knows its end
)

// Steps returns the steps from 1 to last at which a sweep injects a fault. A full run gets every
// step. A standard run gets every stride-th step, and is recorded as a sample unless stride is 1.
// A quick run gets fewer steps still.
//
// The sample begins at step 1 + offset%stride, so that the variants of a sweep can take different
// steps. It is never empty. A sweep that finds its end while it runs passes math.MaxInt as last.
func Steps(t testing.TB, last, stride, offset int) iter.Seq[int] {
	t.Helper()
	if stride > 1 {
		stride = tier.Sample(t, stride, 1)
	}
	if tier.IsQuickRun(t) {
		stride = quickStride(last, stride)
	}
	return func(yield func(int) bool) {
		for n := 1 + offset%max(1, min(stride, last)); n <= last; n += stride {
			if !yield(n) {
				return
			}
		}
	}
}

func quickStride(last, standard int) int {
	stride := standard * quickThinning
	if last == math.MaxInt {
		return stride
	}
	return max(stride, (last+quickSteps-1)/quickSteps)
}
