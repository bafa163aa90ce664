package nodetest

import (
	"testing"
	"time"
)

// Eventually is [Within] with a limit of one minute.
func Eventually(t testing.TB, what string, check func() (done bool, state string)) {
	t.Helper()
	Within(t, time.Minute, what, check)
}

// Within polls check until it reports done, and returns the time that this took. If the limit
// passes first, the test fails with what and the last state. The interval grows from 1 ms to 20 ms.
// Within also works in a testing/synctest bubble.
func Within(t testing.TB, limit time.Duration, what string, check func() (done bool, state string)) time.Duration {
	t.Helper()
	start := time.Now()
	for interval := time.Millisecond; ; interval = min(2*interval, 20*time.Millisecond) {
		// The last check starts after the limit, so a stalled test process cannot cause a failure.
		expired := time.Since(start) > limit
		done, state := check()
		if done {
			return time.Since(start)
		}
		if expired {
			t.Fatalf("timed out after %v waiting for %s; last state: %s", limit, what, state)
		}
		time.Sleep(interval)
	}
}
