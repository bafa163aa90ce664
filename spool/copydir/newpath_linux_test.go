package copydir

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// replaceEntry stops the copier, and gives the rig a new outbox.
func (r *rig) replaceEntry() NewPath {
	r.stop()
	replaced := []string{r.out}
	r.out = disktest.MemDir(r.t)
	return NewPath{Dir: r.src, Outbox: r.out, Replaced: replaced, OpenSource: disk.Open, OpenOutbox: disk.Open, Logger: r.cfg.Logger}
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
