package delivery

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// A device claims files while its clock is weeks behind, and restarts with the correct time. The time
// in their ids is then weeks old, although the files have waited for only about ten minutes.
func TestMaxAgeIgnoresACorrectedClock(t *testing.T) {
	for name, tc := range map[string]struct{ before, after fsm.Cluster }{
		"in the queue of a collector": {cluster("c", fsm.ModeAll, "a"), cluster("c", fsm.ModeAll, "a")},
		"in the unassigned queue":     {cluster("c", fsm.ModeOne, "a"), cluster("c", fsm.ModeOne)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, to("c"), tc.before)
				b.cfg.MaxAge = time.Hour
				b.unreachable("a")
				b.start()
				b.drop("first")
				b.advance(time.Minute)
				b.drop("second") // in mode one it becomes unassigned, because the collector has failed
				b.advance(10 * time.Minute)
				b.stop()

				b.advance(40 * 24 * time.Hour) // the correction
				b.r.Table = tableOf(tc.after)
				b.start()
				b.advance(40 * time.Minute)
				if dead := b.dead(); len(dead) != 0 {
					t.Fatalf("dead letters before max_age: %+v", dead)
				}
				b.advance(25 * time.Minute)
				if dead := b.dead(); len(dead) != 2 || dead[0].Reason.Code != codeMaxAge || dead[1].Reason.Code != codeMaxAge {
					t.Fatalf("dead letters after max_age: %+v, want both files", dead)
				}
				b.stop()
			})
		})
	}
}
