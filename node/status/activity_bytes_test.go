package status

import (
	"testing"
)

func TestBytesOfAReopenedSpoolCountOnce(t *testing.T) {
	t.Parallel()
	before := map[string]int64{"running": 10, "reopened": 500, "closed": 7}
	if got := increase(before, map[string]int64{"running": 11, "reopened": 20, "new": 300}); got != 321 {
		t.Errorf("got %d bytes", got)
	}
}
