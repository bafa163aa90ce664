package copydir

import (
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// replaceEntry stops the copier, and gives the rig a new outbox.
func (r *rig) replaceEntry() NewPath {
	r.stop()
	replaced := []string{r.out}
	r.out = disktest.MemDir(r.t)
	return NewPath{Dir: r.src, Outbox: r.out, Replaced: replaced, OpenSource: disk.Open, OpenOutbox: disk.Open, Logger: slog.New(slog.DiscardHandler)}
}

func (r *rig) resolve(p NewPath) error {
	if _, err := p.Resolve(r.t.Context()); err != nil {
		return err
	}
	return MoveOutbox(r.t.Context(), p.OpenOutbox, p.Outbox, nil)
}

func TestInterruptedChangeOfPathLosesAndRepeatsNothing(t *testing.T) {
	t.Parallel()
	for step := range disktest.Steps(t, math.MaxInt, 23, 0) {
		var isComplete bool
		synctest.Test(t, func(t *testing.T) {
			t.Log("step", step)
			r := newRig(t)
			r.openOutbox = disk.Open
			r.targets = []string{first, second}
			r.write("sent=1")
			r.start()
			r.want(first, "sent=1")
			p := r.replaceEntry()
			p.OpenOutbox = r.faults.Open
			r.faults.FailAt(step, disktest.ErrPowerCut)
			isComplete = r.resolve(p) == nil
			p.OpenOutbox = disk.Open
			p.Earlier, p.Replaced = p.Replaced, nil // as after a restart
			r.must(r.resolve(p))
			r.start()
			r.want(first)
			r.want(second, "sent=1")
		})
		if isComplete || t.Failed() {
			break
		}
	}
}

func TestMistypedPathPassesTheRecordOn(t *testing.T) {
	run(t, func(r *rig) {
		r.openOutbox = disk.Open
		r.write("sent=1")
		r.start()
		r.want(first, "sent=1")
		mistyped := r.replaceEntry()
		mistyped.Dir = filepath.Join(r.t.TempDir(), "missing")
		if err := r.resolve(mistyped); !errors.Is(err, os.ErrNotExist) {
			r.t.Fatal(err)
		}
		r.must(r.resolve(r.replaceEntry()))
		r.write("later=1")
		r.start()
		r.want(first, "later=1")
	})
}

func TestNewPathStartsWithoutARecordThatItDoesNotNeed(t *testing.T) {
	run(t, func(r *rig) {
		r.openOutbox = disk.Open
		r.write("sent=1")
		r.start()
		p := r.replaceEntry()
		r.must(os.Remove(filepath.Join(p.Replaced[0], LogPath)))
		r.must(r.resolve(p))
		r.start()
		r.want(first, "sent=1")
	})
}

// copyDirectory stops the copier, and continues with a copy of its directory. The real clock may not have ticked, so the
// files get earlier times, and thus other stamps.
//
// It does not run cp. Until its exec, a child process has the open files of all parallel tests, and counts as their writer.
func (r *rig) copyDirectory() {
	r.stop()
	old := os.DirFS(r.src)
	r.src = disktest.MemDir(r.t)
	r.must(os.CopyFS(r.src, old))
	r.must(fs.WalkDir(old, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		st, err := e.Info()
		if err != nil {
			return err
		}
		return os.Chtimes(r.path(name), time.Time{}, st.ModTime().Add(-time.Millisecond))
	}))
}

func TestCopyOfTheDirectoryRepeatsNoMarkerAndNoEmptyFile(t *testing.T) {
	run(t, func(r *rig) {
		r.openOutbox = disk.Open
		all := []string{"a=1", "b=1", "c=1", "empty=", "DONE=ok", "DONE-again=", "DONE-other=ok", "DONE-returns="}
		r.write(all...)
		r.startWithMarkers(100)
		r.want(first, all...)
		r.must(os.Remove(r.path("DONE-returns")))
		r.scan()
		r.write("DONE-again=", "DONE-other=no", "DONE-returns=", "c=2")
		r.stop()
		for _, name := range []string{"DONE-other", "DONE-returns"} {
			r.must(os.Chtimes(r.path(name), time.Time{}, time.Unix(1, 0)))
		}
		r.copyDirectory()
		r.must(r.resolve(r.replaceEntry()))
		r.start()
		r.want(first, "c=2", "DONE-again=", "DONE-other=no", "DONE-returns=")

		// At the same path, a file that is created again is new.
		r.stop()
		r.must(os.Remove(r.path("empty")))
		r.write("empty=")
		r.must(os.Chtimes(r.path("empty"), time.Time{}, time.Unix(1, 0)))
		r.start()
		r.want(first, "empty=")
	})
}

func TestCopyWithoutTimesRepeatsOnlyTheSignalsOfChangedData(t *testing.T) {
	run(t, func(r *rig) {
		r.openOutbox = disk.Open
		all := []string{"a.csv=1", "a.ready=", "b.csv=1", "b.csv.done=", "same/x=1", "same/DONE=ok", "grown/x=1", "grown/DONE=", "alone/empty="}
		r.write(all...)
		r.startWithMarkers(100)
		r.want(first, all...)
		r.copyDirectory()
		time.Sleep(time.Minute)
		r.write(all...)
		r.write("b.csv=2", "c.csv=1", "grown/sub/y=1")
		r.must(r.resolve(r.replaceEntry()))
		r.start()
		r.want(first, "b.csv=2", "b.csv.done=", "c.csv=1", "grown/sub/y=1", "grown/DONE=")
		r.start()
		r.want(first)
	})
}

func TestCopyWithTimesRepeatsARewrittenSignalOfUnchangedData(t *testing.T) {
	run(t, func(r *rig) {
		r.openOutbox = disk.Open
		r.write("a.csv=1", "a.ready=")
		r.start()
		r.want(first, "a.csv=1", "a.ready=")
		r.copyDirectory()
		time.Sleep(time.Minute)
		r.write("a.ready=")
		r.must(r.resolve(r.replaceEntry()))
		r.start()
		r.want(first, "a.ready=")
	})
}

func TestLaterChangeOfDataRepeatsNoSignalOfACopy(t *testing.T) {
	run(t, func(r *rig) {
		r.openOutbox = disk.Open
		r.useSimulatedTimes()
		r.write("a.csv=1", "a.ready=")
		r.start()
		r.want(first, "a.csv=1", "a.ready=")
		r.copyDirectory()
		time.Sleep(time.Minute)
		r.write("a.csv=1", "a.ready=")
		r.must(r.resolve(r.replaceEntry()))
		r.start()
		time.Sleep(time.Minute)
		r.write("a.csv=2")
		r.scan()
		r.want(first, "a.csv=2")
	})
}

func TestCopyOfTheDirectorySendsNoSkippedFile(t *testing.T) {
	run(t, func(r *rig) {
		time.Sleep(time.Second / 2) // so that the copies keep their whole seconds
		r.openOutbox = disk.Open
		r.write("a=1", "empty=", "other=")
		r.skip(Existing{Dir: r.src})
		r.must(os.WriteFile(filepath.Join(r.out, stateName, originName), []byte(r.src), 0o600)) // the first pass has ended
		r.must(os.Chtimes(r.path("other"), time.Time{}, time.Unix(1, 0)))
		r.copyDirectory()
		r.must(r.resolve(r.replaceEntry()))
		r.start()
		r.want(first, "other=")
	})
}

func TestCopyAsksIfAnotherReplacedRecordMayApply(t *testing.T) {
	for name, isLost := range map[string]bool{"similar": false, "lost": true} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.openOutbox = disk.Open
				r.write("a=1")
				r.start()
				other := r.replaceEntry().Replaced[0]
				r.start()
				if isLost {
					r.must(os.Remove(filepath.Join(other, LogPath)))
				}
				r.copyDirectory()
				p := r.replaceEntry()
				p.Replaced = append(p.Replaced, other)
				r.must(r.resolve(p))
				r.start()
				r.wantStatus("a question", func(s Status) bool { return errors.Is(s.Err, ErrLogLost) })
			})
		})
	}
}
