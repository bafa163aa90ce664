package heap

import "testing"

func TestALargerHeapGrowsByASmallerShare(t *testing.T) {
	for live, want := range map[uint64]int{0: maxGCPercent, heapHeadroom: maxGCPercent, 2 * heapHeadroom: 50, 8 << 30: minGCPercent} {
		if got := gcPercent(live); got != want {
			t.Errorf("gcPercent(%d) = %d, want %d", live, got, want)
		}
	}
}
