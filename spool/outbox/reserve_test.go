//go:build unix

package outbox

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A disk that was full before the first claim: what a claim makes takes the room of what was
// removed before, and there is nothing to remove but the reserve.
func TestFirstClaimsOnFullDiskUseReserve(t *testing.T) {
	d, sim := newOutboxDir(t), disktest.New(t)
	o := d.mustOpen(mode(intake.Rename), withDisk(sim))
	free := 0
	sim.FailWhen(func(op disktest.Op) error {
		switch op.Kind {
		case "rmdir":
			if filepath.Base(op.Dir) == reserveName {
				free++
			}
		case "mkdir", "symlink", "link":
			if free == 0 {
				return syscall.ENOSPC
			}
			free--
		}
		return nil
	})
	d.write("a", "text")
	o.Rescan()
	it := mustPickWith(t, o, 2, func(intake.File) intake.File { return routeTo("c@x", "c@y") })[0]
	if left := len(d.names(".relay", reserveName)); left == reserveSlots {
		t.Error("the disk was not full")
	}
	want(t, "says that it is full", o.Stats().Full, true)
	sim.FailWhen(nil)
	for _, queue := range []string{"c@x", "c@y"} {
		mustFinishIn(t, mustQueue(t, o, queue), it)
	}
	o.Rescan()
	mustPickWith(t, o, 0, func(intake.File) intake.File { return routeTo("c@x") })
	want(t, "reserve once there is room", len(d.names(".relay", reserveName)), reserveSlots)
	want(t, "says that it is full once there is room", o.Stats().Full, false)
}
