package receiving

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestJobThatNoSenderRetainsIsNotFailed(t *testing.T) {
	t.Parallel()
	r := newOneJob(t).role
	r.cfg.IsOfWork = true
	in := &Inboxes{roles: []*role{r}}
	if hasFailed, err := in.FailJob(spool.NewTrackingID([]byte("from curl")), spool.Failure{}); hasFailed || err != nil {
		t.Errorf("got %t, %v", hasFailed, err)
	}
}

func TestHeldJobsTakeRoom(t *testing.T) {
	t.Parallel()
	r := newOneJob(t).role
	r.cfg.MaxUnfinished = 3
	r.worker = r.newWorker()
	for held, wantRoom := range []int{2, 1, 0} {
		r.heldJobs = func() int { return held }
		load, _ := r.worker.Load()
		if load.Room() != wantRoom || r.admits(0) != (wantRoom > 0) {
			t.Errorf("with %d held jobs, the load is %+v, and the inbox admits a file: %t", held, load, r.admits(0))
		}
	}
}
