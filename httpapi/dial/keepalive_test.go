package dial

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestKeepAliveIsHalvedAfterTwoDropsOfOneUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k KeepAlive
		for i, step := range []struct {
			user       string
			idle, want time.Duration
			survived   bool
		}{
			{"poll", 50, 60, false}, {"poll", 60, 60, true}, {"poll", 50, 60, false},
			{"tunnel", 50, 60, false}, {"tunnel", 5, 60, false}, // one outage, and a drop that idleness cannot explain
			{"poll", 50, 25, false}, {"tunnel", 25, 25, false}, {"tunnel", 25, 15, false},
		} {
			if k.Record(step.user, step.idle*time.Second, step.survived); k.Interval(time.Minute) != step.want*time.Second {
				t.Errorf("step %d: the interval is %v", i, k.Interval(time.Minute))
			}
		}
		if got := k.Interval(time.Second); got != time.Second {
			t.Errorf("a short interval became %v", got)
		}
		if time.Sleep(shortenedFor); k.Interval(time.Minute) != time.Minute {
			t.Error("the shortened interval does not end")
		}
	})
}
