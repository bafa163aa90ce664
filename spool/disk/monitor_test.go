package disk

import (
	"testing"
	"time"
)

func TestMonitorReportsOnlyAnOperationThatKeepsRunning(t *testing.T) {
	var m Monitor
	now := time.Unix(0, 0)
	stalledAfter := func(d time.Duration) time.Duration {
		now = now.Add(d)
		return m.Stalled(now)
	}
	// A busy disk always has a running operation, but never the same one.
	running := m.begin()
	for range 5 {
		if got := stalledAfter(time.Second); got != 0 {
			t.Fatalf("busy disk: stalled for %s", got)
		}
		next := m.begin()
		running.Add(-1)
		running = next
	}
	stalledAfter(time.Second)
	for want := time.Second; want < 5*time.Second; want += time.Second {
		m.begin().Add(-1) // other operations still succeed
		if got := stalledAfter(time.Second); got != want {
			t.Fatalf("stalled for %s, want %s", got, want)
		}
	}
	running.Add(-1)
	if got := stalledAfter(time.Second); got != 0 {
		t.Errorf("after the operation returned: stalled for %s", got)
	}
}
