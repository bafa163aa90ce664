package delivery

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/link"
)

// A device claims a file while its clock is weeks behind, and restarts with the correct time. The time
// in the file's id is then weeks old, although the file has waited for only ten minutes.
func TestMaxAgeIgnoresACorrectedClock(t *testing.T) {
	for name, c := range map[string]fsm.Cluster{
		"in the queue of a collector": cluster("c", fsm.ModeAll, "a"),
		"in the pool of a cluster":    cluster("c", fsm.ModeOne, "a", "b"),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, to("c"), c)
				b.cfg.MaxAge = time.Hour
				b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeUnreachable) })
				b.start()
				b.drop("fresh")
				b.advance(10 * time.Minute)
				b.stop()

				b.advance(40 * 24 * time.Hour) // the correction
				b.start()
				b.advance(40 * time.Minute)
				if dead := b.dead(); len(dead) != 0 {
					t.Fatalf("dead letters after 50 minutes of running time: %+v", dead)
				}
				b.advance(25 * time.Minute)
				if dead := b.dead(); len(dead) != 1 || dead[0].Reason.Code != codeMaxAge {
					t.Fatalf("dead letters after 75 minutes of running time: %+v, want the file", dead)
				}
				b.stop()
			})
		})
	}
}
