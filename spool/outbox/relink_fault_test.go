//go:build unix

package outbox

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// outboxWithQueueLinks returns a closed outbox. Files a and b each wait in c@x and c@y, and have a
// third queue link: that of a was moved to c@moved, and that of b is a dead letter.
func outboxWithQueueLinks(t *testing.T) outboxDir {
	t.Helper()
	d := newOutboxDir(t)
	d.moveIn("a", "a")
	d.moveIn("b", "b")
	o := d.mustOpen()
	for _, it := range mustPickWith(t, o, 6, func(intake.File) intake.File { return routeTo(testQueue, "c@y", "c@z") }) {
		switch it.queue.name + it.Name {
		case "c@za":
			mustMove(t, it.queue, mustQueue(t, o, "c@moved"), it)
		case "c@zb":
			_, err := it.queue.DeadLetter(t.Context(), []Item{it}, []Reason{{Code: "test"}})
			want(t, "set aside", err, nil)
		}
	}
	mustClose(t, o)
	return d
}

// copyOutbox copies an outbox. It calls link for each symbolic link.
func copyOutbox(t *testing.T, from outboxDir, link func(from, to string) error) outboxDir {
	t.Helper()
	to := newOutboxDir(t)
	err := filepath.WalkDir(from.path, func(path string, e fs.DirEntry, err error) error {
		target := to.path + path[len(from.path):]
		switch {
		case err != nil:
			return err
		case e.IsDir():
			return os.MkdirAll(target, 0o750)
		case e.Type()&fs.ModeSymlink != 0:
			return link(path, target)
		}
		text, err := os.ReadFile(path)
		return errors.Join(err, os.WriteFile(target, text, 0o640))
	})
	if err != nil {
		t.Fatal(err)
	}
	return to
}

// separateLink copies a symbolic link as rsync -a does.
func separateLink(from, to string) error {
	target, err := os.Readlink(from)
	return errors.Join(err, os.Symlink(target, to))
}

// wantAllDelivered delivers one queue after the other, and checks that each still has its files.
func wantAllDelivered(t *testing.T, d outboxDir) {
	t.Helper()
	o := d.mustOpen()
	deliveries := 0
	for range 2 {
		for _, q := range o.Queues() {
			items, err := q.Dequeue(t.Context(), 10)
			want(t, "take", err, nil)
			for _, it := range items {
				want(t, "content", mustReadIn(t, q, it), it.Name)
				mustFinishIn(t, q, it)
				deliveries++
			}
		}
		_, err := o.DeadLetters().Retry(t.Context(), AllDead, anyDead)
		want(t, "retry", err, nil)
	}
	want(t, "deliveries", deliveries, 6)
	want(t, "shared files left", d.names(relayName, sharedName), []string(nil))
}

func TestCopiedOutboxLosesNoFiles(t *testing.T) {
	t.Run("separate links", func(t *testing.T) {
		wantAllDelivered(t, copyOutbox(t, outboxWithQueueLinks(t), separateLink))
	})
	t.Run("written by a release without a witness", func(t *testing.T) {
		d := copyOutbox(t, outboxWithQueueLinks(t), separateLink)
		want(t, "remove", os.RemoveAll(d.join(relayName, linksName)), nil)
		wantAllDelivered(t, d)
	})
	t.Run("linked to the source, as by cp -al", func(t *testing.T) {
		needLinux(t)
		wantAllDelivered(t, copyOutbox(t, outboxWithQueueLinks(t), os.Link))
	})
	t.Run("onto a file system without hard links", func(t *testing.T) {
		d, sim := copyOutbox(t, outboxWithQueueLinks(t), separateLink), disktest.New(t)
		sim.FailWhen(func(op disktest.Op) error {
			if op.Kind == "link" {
				return syscall.EPERM
			}
			return nil
		})
		mustClose(t, d.mustOpen(func(c *Config) { c.OpenDir = sim.Open }))
		wantAllDelivered(t, d)
	})
}

func TestInterruptedRepairOfQueueLinksIsCompleted(t *testing.T) {
	source := outboxWithQueueLinks(t)
	for powerCut, stride := range map[bool]int{false: 5, true: 1} {
		for step := range disktest.Steps(t, math.MaxInt, stride, 0) {
			var reached bool
			t.Run(fmt.Sprint(powerCut, step), func(t *testing.T) {
				d, sim := copyOutbox(t, source, separateLink), disktest.New(t)
				sim.FailAt(step, disktest.ErrPowerCut)
				if o, err := d.open(func(c *Config) { c.OpenDir = sim.Open }); err == nil {
					mustClose(t, o)
				}
				reached = len(sim.Ops()) >= step
				if powerCut {
					sim.Restore(nil, d.path)
				}
				wantAllDelivered(t, d)
			})
			if !reached {
				break
			}
		}
	}
}

func TestIntactQueueLinksAreNotTouched(t *testing.T) {
	for _, witness := range []bool{true, false} {
		d, sim := outboxWithQueueLinks(t), disktest.New(t)
		if !witness {
			want(t, "remove", os.RemoveAll(d.join(relayName, linksName)), nil)
		}
		d.mustOpen(func(c *Config) { c.OpenDir = sim.Open })
		for _, op := range sim.Ops() {
			if filepath.Base(op.Dir) == relinkName || witness && op.Kind == "readlink" && filepath.Base(op.Dir) == testQueue {
				t.Errorf("witness %v: %v", witness, op)
			}
		}
	}
}

func TestCopyWithoutSymbolicLinksIsReported(t *testing.T) {
	d := copyOutbox(t, outboxWithQueueLinks(t), func(_, _ string) error { return nil })
	for range 2 {
		o := d.mustOpen()
		want(t, "reported files", o.Stats().Rejected[intake.Orphaned].N, 2)
		mustClose(t, o)
	}
}
