//go:build root && linux

package systemtest

import "testing"

// A root test is parallel unless it needs the processors to itself, because Go finishes the serial tests
// before it starts a parallel one. Run them with -parallel 256, so that only these slots limit them.
// A test that takes about a minute or more takes no slot, and therefore starts at once.
var (
	busySlots    = make(slots, 3) // for tests that keep a processor or the disk busy
	waitingSlots = make(slots, 6) // for tests that mostly wait for a link or a timeout
)

// slots limits how many tests run at the same time.
type slots chan struct{}

// parallel calls t.Parallel, waits for a slot, and holds it until the test has cleaned up.
// The subtests of t must not take a slot.
func (s slots) parallel(t *testing.T) {
	t.Parallel()
	s <- struct{}{}
	t.Cleanup(func() { <-s })
}
