package heap

import "testing"

func TestOnlyALargeHeapIsCollectedMoreOften(t *testing.T) {
	for live, want := range map[uint64]int{0: 100, heapHeadroom: 100, 2 * heapHeadroom: 50, 8 << 30: minGCPercent} {
		if got := gcPercent(live); got != want {
			t.Errorf("gcPercent(%d) = %d, want %d", live, got, want)
		}
	}
}
