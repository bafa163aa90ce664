package outbox

import (
	"testing"
	"testing/synctest"
	"time"
)

// A file is dead-lettered for its age, so a wrong clock must not make it look old.
func TestImplausibleClaimTimesAreClamped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opened := time.Now()
		s := idAllocator{epoch: 7, maxAge: time.Hour, now: time.Now, opened: opened}
		time.Sleep(time.Minute)
		seqAt := func(at time.Time) uint64 { return uint64(at.UnixMicro()) * 2 }
		for _, c := range []struct {
			name  string
			epoch uint64
			seq   uint64
			want  time.Duration // after the open
		}{
			{"this run", 7, seqAt(opened.Add(20 * time.Second)), 20 * time.Second},
			{"this run, before the clock was set", 7, firstSeq, 0},
			{"this run, before the clock was set back", 7, seqAt(opened.Add(time.Hour)), time.Minute},
			{"an earlier run", 6, seqAt(opened.Add(-30 * time.Minute)), -30 * time.Minute},
			{"an earlier run, in the future", 6, seqAt(opened.Add(time.Hour)), 0},
			{"an earlier run, in 1970", 6, firstSeq, 0},
			{"version 1", 6, 3, 0},
			{"a seq beyond any time", 6, 1<<64 - 1, 0},
		} {
			if got := s.claimedAt(c.epoch, c.seq).Sub(opened); got != c.want {
				t.Errorf("%s: claimed %v after the open, want %v", c.name, got, c.want)
			}
		}
	})
}
