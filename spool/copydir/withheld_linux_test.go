package copydir

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func (r *rig) startWithMarkers(bufferFiles int64) {
	pattern, err := spool.ParsePattern("DONE*")
	r.must(err)
	r.adjust = func(c *Config) {
		c.SendLast = spool.Patterns{pattern}
		c.BufferBytes = bufferFiles * minCost
	}
	r.start()
}

// wantNext delivers the files that are queued now, and compares them.
func (r *rig) wantNext(target string, want ...string) {
	r.t.Helper()
	if got := slices.Sorted(slices.Values(r.take(target))); !slices.Equal(got, want) {
		r.t.Fatalf("%s got %.30q, want %q; status %+v", target, got, want, r.Status())
	}
	r.settle()
}

// change writes a version, and waits for three seconds.
func (r *rig) change(file string) {
	r.write(file)
	r.Scan()
	synctest.Sleep(3 * time.Second)
}

func TestMarkerFollowsItsDataToEachInbox(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.write("run/DONE=", "run/DONE2=", "run/a=1", "run/sub/b=2", "run/sub/DONE=", "other/DONE=")
		r.startWithMarkers(100)
		for _, target := range r.targets {
			r.wantReason("run/DONE", "waits until an inbox has run/a")
			r.wantNext(target, "other/DONE=", "run/a=1", "run/sub/b=2")
			r.wantNext(target, "run/sub/DONE=")
			r.start()
			r.wantNext(target, "run/DONE2=", "run/DONE=")
		}
		r.wantAccount(Account{Delivered: Amount{6, 2}})
	})
}

func TestMarkerWaitsForTheBacklogAndForUnfinishedAndFailedFiles(t *testing.T) {
	run(t, func(r *rig) {
		r.write("DONE=", "a.part=1")
		r.startWithMarkers(1)
		r.wantReason("DONE", "waits for a.part")
		r.wantAccount(Account{ToGo: Amount{1, 0}})
		p := r.NewCheckpoint()
		defer p.Close()
		r.wantPassed(p, false)
		r.must(os.Rename(r.path("a.part"), r.path("a")))
		r.scan()
		r.write("b=2")
		r.scan()
		r.wantNext(first, "a=1")
		q, items := r.dequeue(first)
		_, err := q.DeadLetter(r.t.Context(), items, make([]outbox.Reason, len(items)))
		r.must(err)
		r.settle()
		r.wantNext(first)
		_, err = r.box.DeadLetters().Retry(r.t.Context(), outbox.AllDead, func(outbox.Dead) bool { return true })
		r.must(err)
		r.wantNext(first, "b=2")
		r.wantNext(first, "DONE=")
		r.wantPassed(p, true)
	})
}

func TestRecreatedMarkerOrEmptyFileIsNew(t *testing.T) {
	run(t, func(r *rig) {
		r.write("stays=1", "DONE=ok", "empty=", "same=1")
		r.startWithMarkers(100)
		r.want(first, "stays=1", "DONE=ok", "empty=", "same=1")
		for _, name := range []string{"DONE", "empty", "same"} {
			r.must(os.Remove(r.path(name)))
		}
		r.scan()
		r.write("DONE=ok", "empty=", "same=1")
		r.scan()
		r.want(first, "DONE=ok", "empty=")

		r.must(errors.Join(os.Remove(r.path("empty")), os.WriteFile(r.path("empty"), nil, 0o600))) // between two passes
		r.scan()
		r.want(first, "empty=")
		r.start()
		r.want(first)
	})
}

func TestGrowingFileIsSentAtIntervals(t *testing.T) {
	run(t, func(r *rig) {
		r.start()
		file := "log="
		var got []string
		for range 41 {
			file += "x"
			r.change(file)
			got = append(got, r.take(first)...)
		}
		if len(got) < 10 || len(got) > 14 {
			r.t.Errorf("got %q within two minutes", got)
		}
		p := r.NewCheckpoint()
		defer p.Close()
		r.wantNext(first, file)
		r.wantPassed(p, true)
	})
}

func TestVersionIsSkippedOnlyWhereNothingIsLost(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.write("stays=1")
		r.start()
		r.SetInbox(first, Inbox{ID: "used to replace"})
		r.SetInbox(second, Inbox{ID: "replaces"})
		r.settle()
		r.SetInbox(first, Inbox{})
		r.settle()
		r.start()
		for _, version := range []string{"f=a", "f=ab", "f=abc", "f=x", "f=yy", "f=yyy", "f=yyyy"} {
			r.change(version)
		}
		r.must(os.Remove(r.path("f")))
		r.scan()
		r.want(first, "stays=1", "f=a", "f=abc", "f=x", "f=yyyy")
		r.want(second, "stays=1", "f=a", "f=yyyy")
		if left, err := os.ReadDir(filepath.Join(r.out, stateName, withheldName)); len(left) > 0 || err != nil {
			r.t.Errorf("withheld: %v, %v", left, err)
		}
	})
}

func TestWithheldCopiesSurviveAPowerCutAtEveryStep(t *testing.T) {
	t.Parallel()
	scenario := func(t *testing.T, cut int) (steps int) {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.targets = []string{first, second}
			r.startWithMarkers(100)
			r.change("log=a")
			r.change("log=ab")
			r.change("run/a=1")
			r.take(second)
			r.settle()
			r.write("log=x", "run/DONE=")
			r.faults.FailAt(cut, disktest.ErrPowerCut)
			r.scan()
			steps = len(r.faults.Ops())
			r.stop()
			r.faults.Restore(nil, r.out)
			r.start()
			r.wantReason("run/DONE", "run/a")
			r.want(first, "log=a", "log=ab", "log=x", "run/a=1", "run/DONE=")
			r.want(second, "log=ab", "log=x", "run/DONE=")
		})
		return steps
	}
	for cut := range disktest.Steps(t, scenario(t, math.MaxInt32), 5, 0) {
		scenario(t, cut)
	}
}

func TestSmallFilesPassALargeFileThatIsRead(t *testing.T) {
	run(t, func(r *rig) {
		r.onRead.Store(new(func(name string) error {
			if name == "large" {
				time.Sleep(100 * time.Millisecond) // a slice takes 26 s
			}
			return nil
		}))
		r.write("large=")
		r.must(os.Truncate(r.path("large"), 5*batchBytes))
		r.start()
		for _, small := range []string{"during-copy=1", "during-comparison=1"} {
			r.write(small)
			r.scan()
			r.settle()
			r.wantNext(first, small)
			time.Sleep(5 * time.Minute)
			q, items := r.dequeue(first)
			_, err := q.Finish(r.t.Context(), items)
			r.must(err)
			if isSent := len(items) == 1 && items[0].Size == 5*batchBytes; isSent != (small == "during-copy=1") {
				r.t.Fatalf("after %s: %+v", small, items)
			}
			r.must(os.Chtimes(r.path("large"), time.Now(), time.Now()))
			r.scan()
		}
	})
}

func TestMarkerStaysBehindABacklogThatIsUnmountedOrInherited(t *testing.T) {
	run(t, func(r *rig) {
		r.submounts.Store("disk")
		r.write("stays=", "disk/run/DONE=", "disk/run/a=1")
		r.startWithMarkers(3)
		r.write("disk/run/b=2", "disk/run/c=3")
		r.scan()
		r.submounts.Store("")
		r.scan()
		got := r.take(first)
		r.scan()
		r.wantNext(first)
		r.wantReason("disk/run/DONE", "waits for disk,")
		r.submounts.Store("disk")
		r.scan()
		got = append(got, r.take(first)...)
		r.scan()
		if len(got) != 4 {
			r.t.Fatalf("got %q", got)
		}
		r.wantNext(first, "disk/run/DONE=")

		r.write("next/DONE=", "next/a.part=1")
		r.scan()
		r.setTargets(second)
		r.scan()
		r.must(os.Rename(r.path("next/a.part"), r.path("next/a")))
		r.scan()
		r.wantNext(first)
		r.wantNext(second, "next/a=1")
		r.wantNext(second, "next/DONE=")
	})
}

func TestLastVersionArrivesAfterItsDirectoryHasVanished(t *testing.T) {
	run(t, func(r *rig) {
		r.start()
		r.change("log=a")
		r.change("log=ab")
		r.must(os.RemoveAll(r.src))
		r.scan()
		r.want(first, "log=a", "log=ab")
	})
}
