package each

import (
	"fmt"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestStoppedFileIsDiscardedAndHoldsNothingBack(t *testing.T) {
	t.Parallel()
	w := newOrderedFixture(t, "test $RELAY_NAME != a1 || exec sleep 600")
	first, second := w.track(spool.NumberedName(1, "a1")), w.track(spool.NumberedName(2, "a2"))
	w.start()
	nodetest.Eventually(t, "the attempt", func() (bool, string) {
		attempts, err := ReadAttempts(w.in)
		return attempts.Running[first.ID].Number == 1, fmt.Sprint(attempts, err)
	})
	mustSucceed(t, Stop(w.in, []spool.TrackingID{first.ID}))
	w.await(first.Path+" abandoned", second.Path+" done")
	w.wantState(first, "discarded")
	if dead := w.dead(); len(dead) > 0 {
		t.Errorf("the dead letters are %+v", dead)
	}
}
