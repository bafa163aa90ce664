package connector

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestStatusByAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for age, want := range map[time.Duration]spool.Status{
			-time.Hour: spool.StatusOK, 15*time.Minute - 1: spool.StatusOK, 15 * time.Minute: spool.StatusWaiting,
			30*time.Minute - 1: spool.StatusWaiting, 30 * time.Minute: spool.StatusStuck,
		} {
			if got := StatusByAge(time.Now().Add(-age)); got != want {
				t.Errorf("after %s: got %s, want %s", age, got, want)
			}
		}
		if got := StatusByAge(time.Time{}); got != spool.StatusOK {
			t.Errorf("without work: got %s", got)
		}
	})
}

func TestTrackerReportsTheTaskWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		dir, err := disk.Open(t.TempDir())
		must(err)
		defer func() { must(dir.Close()) }()
		read := func(after time.Duration) Activity {
			<-time.After(after)
			synctest.Wait()
			a, err := ReadActivity(dir)
			must(err)
			return a
		}
		tracker, err := Track(dir)
		must(err)
		defer tracker.Close()
		if got := read(0); got != (Activity{}) {
			t.Errorf("without the lock: got %+v", got)
		}
		lock, err := Lock(dir)
		must(err)
		defer func() { must(lock.Close()) }()

		began, long := time.Now(), strings.Repeat("\x01", spool.MaxPathBytes)
		hung := tracker.Begin(long, 0)
		if got := read(0); got.Tasks != 1 || !strings.HasPrefix(long, got.Oldest) || !got.Since.Equal(began) {
			t.Errorf("the first task must be reported at once: got %+v", got)
		}
		slow := tracker.Begin("slow", time.Hour)
		hung.End()
		if got := read(activityInterval); got.Oldest != "slow" || !got.Since.Equal(began.Add(time.Hour)) {
			t.Errorf("with an allowance: got %+v", got)
		}
		slow.Advance()
		if got := read(activityInterval); time.Since(got.Since) != activityInterval {
			t.Errorf("after progress: got %+v", got)
		}
		slow.End()
		tracker.CatchUp()
		idle := read(activityInterval)
		tracker.CatchUp()
		if got := read(activityInterval); got != idle || got.Tasks != 0 || !got.Since.IsZero() || got.CaughtUp.IsZero() {
			t.Errorf("an idle report must not change: got %+v after %+v", got, idle)
		}
	})
}
