package delivery

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/node/delivery/schedule"
)

func TestBuffersAreLargeEnoughAndComeBack(t *testing.T) {
	var b buffers
	for _, n := range []int64{0, 1, 1023, 1024, 1025, 100 << 10, schedule.MaxSmallSize - 1, schedule.MaxSmallSize} {
		p := b.get(n)
		if int64(len(*p)) != n || int64(cap(*p)) < n {
			t.Errorf("asked for %d, got %d of %d", n, len(*p), cap(*p))
		}
		if c := classOf(int64(cap(*p))); c != classOf(n) || c >= classCount {
			t.Errorf("lent from class %d, put back into %d", classOf(n), c)
		}
		b.put(p)
	}
}
