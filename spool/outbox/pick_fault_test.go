//go:build unix

package outbox

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestOpenRejectsCrossDeviceRelayDirectory(t *testing.T) {
	for _, name := range []string{queuesName, sharedName, deadName, doneName} {
		d := newOutboxDir(t)
		if _, err := d.open(func(c *Config) { c.OpenDir = disktest.WithMounts(name) }); !errors.Is(err, spool.ErrUnsafe) {
			t.Errorf("%s on another device: %v, want ErrUnsafe", name, err)
		}
	}
	d, sim := newOutboxDir(t), disktest.New(t)
	sim.FailWhen(func(op disktest.Op) error { // as a bind mount does
		if op.Kind == "rename" && op.Name == disk.ProbeName {
			return syscall.EXDEV
		}
		return nil
	})
	if _, err := d.open(withDisk(sim)); !errors.Is(err, spool.ErrUnsafe) {
		t.Errorf("renames fail: %v, want ErrUnsafe", err)
	}
	if des, _ := os.ReadDir(d.path); len(des) != 1 {
		t.Errorf("left over: %v", des)
	}
}

func TestUnmovableFileDoesNotBlockOthers(t *testing.T) {
	for _, c := range []struct {
		err      error
		rejected bool
	}{{syscall.EPERM, true}, {syscall.EACCES, true}, {syscall.ENOSPC, false}, {syscall.EIO, false}} {
		for _, queues := range [][]string{{testQueue}, {testQueue, "c@y"}} {
			t.Run(fmt.Sprint(c.err, " ", len(queues)), func(t *testing.T) {
				d, sim := newOutboxDir(t), disktest.New(t)
				for _, name := range []string{"a", "b", "stuck"} {
					d.write(name, name)
				}
				o := d.mustOpen(mode(intake.Rename), withDisk(sim))
				sim.FailWhen(func(op disktest.Op) error {
					if op.Kind == "rename" && op.Name == "stuck" {
						return c.err
					}
					return nil
				})
				admit := func(intake.File) intake.File { return routeTo(queues...) }
				items := mustPickWith(t, o, 2*len(queues), admit)
				want(t, "left", d.names(), []string{"stuck"})
				want(t, "queue", len(d.names(".relay", "queues", testQueue)), 2)
				s := o.Stats()
				in := s.Waiting
				if c.rejected {
					in = s.Rejected
				}
				reason := intake.Unclaimable(c.err)
				want(t, "reason", in[reason].Sample, "stuck")
				if reason.Remedy == "" {
					t.Errorf("no remedy for %q", reason.Text)
				}
				for _, name := range queues {
					mustFinishIn(t, mustQueue(t, o, name), items...)
				}
				if !isSettled(mustQueue(t, o, testQueue), items[0]) {
					t.Error("the watermark is held back by an unused id")
				}
				sim.FailWhen(nil)
				if c.rejected {
					o.Rescan()
				}
				mustPickWith(t, o, len(queues), admit) // a transient error is retried without a Rescan
			})
		}
	}
}

// After a crash at any step, the complete file is sent, and the next file with the same name waits
// for its own .done file.
func TestDoneFilesSurviveACrashAtEveryStep(t *testing.T) {
	for _, queues := range [][]string{{testQueue}, {testQueue, "c@y"}} {
		for _, cut := range []bool{false, true} {
			for step := range disktest.Steps(t, math.MaxInt, 1, 0) {
				crashed := false
				t.Run(fmt.Sprintf("queues=%d,cut=%v,step=%d", len(queues), cut, step), func(t *testing.T) {
					crashed = crashWithDoneFile(t, queues, cut, step)
				})
				if t.Failed() {
					return
				}
				if !crashed {
					break
				}
			}
		}
	}
}

// crashWithDoneFile returns false if the claim completed before the given step.
func crashWithDoneFile(t *testing.T, queues []string, cut bool, step int) (crashed bool) {
	d, sim := newOutboxDir(t), disktest.New(t)
	admit := func(intake.File) intake.File { return routeTo(queues...) }
	d.write("a", "first")
	d.write("a.done", "")
	sim.FailAt(step, disktest.ErrPowerCut)
	o, err := d.open(mode(intake.DoneFile), withDisk(sim))
	if err == nil {
		_, err = o.Pick(t.Context(), 8, admit)
		_ = o.Close()
	}
	if sim.Revive(); cut {
		sim.Restore(nil, d.path)
	}
	claimed := len(d.names()) == 0
	if claimed {
		d.write("a", "next, half-writ")
	}
	o = d.mustOpen(mode(intake.DoneFile), withDisk(sim))
	items := mustPickWith(t, o, len(queues), admit)
	for _, it := range items {
		want(t, "text", mustRead(t, o, it), "first")
	}
	for _, name := range queues {
		mustFinishIn(t, mustQueue(t, o, name), items...)
	}
	if !claimed {
		d.write("a", "next, half-writ")
	}
	o.Rescan()
	mustStay(t, o, "a", intake.AwaitsDoneFile)
	d.write("a.done", "")
	o.Rescan()
	for _, it := range mustPickWith(t, o, len(queues), admit) {
		if text := mustRead(t, o, it); !strings.HasPrefix(text, "next") {
			t.Errorf("sent %q twice", text)
		}
	}
	want(t, "records", d.names(filepath.Join(".relay", "done")), []string(nil))
	return err != nil
}

// A step that fails once delays the claim, but loses neither the file nor its .done file.
func TestDoneFilesSurviveAFailureOfEachStep(t *testing.T) {
	for _, queues := range [][]string{{testQueue}, {testQueue, "c@y"}} {
		for step, failed := 1, true; failed && !t.Failed(); step++ {
			d, sim := newOutboxDir(t), disktest.New(t)
			o := d.mustOpen(mode(intake.DoneFile), withDisk(sim))
			d.write("a", "first")
			d.write("a.done", "")
			sim.FailAt(step, syscall.EIO)
			admit := func(intake.File) intake.File { return routeTo(queues...) }
			_, err := o.Pick(t.Context(), 8, admit)
			failed = len(sim.Ops()) >= step
			items := mustTake(t, o)
			if len(items) == 0 {
				items = mustPickWith(t, o, len(queues), admit)
			}
			want(t, fmt.Sprintf("files after a failure of step %d (%v)", step, err), len(items), len(queues))
			for _, it := range items {
				want(t, "text", mustRead(t, o, it), "first")
			}
			want(t, "outbox", d.names(), []string(nil))
			want(t, "records", d.names(".relay", "done"), []string(nil))
			mustClose(t, o)
		}
	}
}

func TestDescriptorExhaustionHasItsOwnRemedy(t *testing.T) {
	reason := intake.Unreadable(&os.PathError{Op: "open", Path: "a", Err: syscall.EMFILE})
	if got := reason.Remedy; got != intake.RemedyOpenFiles {
		t.Errorf("%s: %s", reason.Text, got)
	}
}

func TestStatsDoesNotWaitForTheCreationOfAQueue(t *testing.T) {
	d, sim := newOutboxDir(t), disktest.New(t)
	o := d.mustOpen(withDisk(sim))
	sim.FailWhen(func(disktest.Op) error { // the disk hangs until Stats has returned
		o.Stats()
		return nil
	})
	mustQueue(t, o, testQueue)
}
