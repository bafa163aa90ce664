//go:build unix

package outbox

import (
	"errors"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// A claim renames a file into its queue, and counts it only after a sync. A failing sync prolongs that state.
func TestFindSeesAFileWhoseClaimIsUnfinished(t *testing.T) {
	d, sim := newOutboxDir(t), disktest.New(t)
	d.write("first", "1")
	o := d.mustOpen(withDisk(sim))
	mustFinish(t, o, mustPick(t, o, 1)...)
	mustTake(t, o)
	want(t, "the queue is empty", mustQueue(t, o, testQueue).Empty(), true)

	sim.FailWhen(func(op disktest.Op) error {
		if op.Kind == "dirsync" {
			return errInjected
		}
		return nil
	})
	defer sim.FailWhen(nil)
	d.moveIn("a", "2")
	o.Rescan()
	for {
		more, err := o.Pick(t.Context(), 1, admitAll)
		if errors.Is(err, errInjected) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if !more {
			<-o.Wake()
		}
	}
	want(t, "outbox", d.names(), []string(nil))
	var found []string
	err := o.Find(t.Context(), ParseQuery("a"), func(f QueuedFile) error { found = append(found, f.Name); return nil })
	want(t, "error", err, nil)
	want(t, "found", found, []string{"a"})
}
