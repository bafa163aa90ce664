//go:build unix

package outbox

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/versions"
)

// The disk is full before the first claim. Each entry that the claim creates needs the space of a
// removed entry, and only the reserve can be removed.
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
	want(t, "Full", o.Stats().Full, true)
	sim.FailWhen(nil)
	for _, queue := range []string{"c@x", "c@y"} {
		mustFinishIn(t, mustQueue(t, o, queue), it)
	}
	o.Rescan()
	mustPickWith(t, o, 0, func(intake.File) intake.File { return routeTo("c@x") })
	want(t, "reserve after space was freed", len(d.names(".relay", reserveName)), reserveSlots)
	want(t, "Full after space was freed", o.Stats().Full, false)
}

func TestFullDiskGivesUpVersionsBeforeReserve(t *testing.T) {
	d, sim := newOutboxDir(t), disktest.New(t)
	o := d.mustOpen(mode(intake.Rename), withDisk(sim), func(c *Config) { c.VersionBytes = 100 })
	if err := o.Versions().Keep(t.Context(), versions.SlotOf("c@x", "a"), versions.Version{Size: 3}, strings.NewReader("old")); err != nil {
		t.Fatal(err)
	}
	sim.FailWhen(func(op disktest.Op) error {
		if op.Kind == "mkdir" && o.Versions().Usage().Bytes > 0 {
			return syscall.ENOSPC
		}
		return nil
	})
	d.write("a", "text")
	o.Rescan()
	mustPickWith(t, o, 1, func(intake.File) intake.File { return routeTo("c@x") })
	want(t, "versions", o.Versions().Usage(), versions.Usage{})
	want(t, "reserve", len(d.names(".relay", reserveName)), reserveSlots)
}
