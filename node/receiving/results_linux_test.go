package receiving

import "testing"

func TestHeldJobsTakeRoom(t *testing.T) {
	t.Parallel()
	r := newOneJob(t).role
	r.cfg.MaxUnfinished = 3
	r.worker = r.newWorker()
	for held, wantRoom := range []int{2, 1, 0} {
		r.heldJobs = func() int { return held }
		load, _ := r.worker.Load()
		if load.Room() != wantRoom || r.admits(0, true) != (wantRoom > 0) {
			t.Errorf("with %d held jobs, the load is %+v, and the inbox admits a file: %t", held, load, r.admits(0, true))
		}
	}
}
