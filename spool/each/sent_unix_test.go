//go:build unix

package each

import (
	"errors"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// The next process renames the file on the server because of the record, so the record must not be lost.
func TestRecordOfAKilledProcessIsDurableOnceItIsLoaded(t *testing.T) {
	path, sim, saved := disktest.MemDir(t), disktest.New(t), Progress{Name: "a", Step: "rename"}
	run := func(do func(*sentRecords) error) error {
		dir, err := sim.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(do(&sentRecords{dir: dir}), dir.Close())
	}
	sim.FailWhen(func(op disktest.Op) error {
		if op.Kind == "sync" {
			return disktest.ErrPowerCut
		}
		return nil
	})
	if run(func(s *sentRecords) error { return s.save("f", "a", saved) }) == nil {
		t.Fatal("the process was not killed")
	}
	sim.FailWhen(nil)
	sim.Revive()
	for _, after := range []string{"kill", "power cut"} {
		var got Progress
		if err := run(func(s *sentRecords) (err error) { got, err = s.load("f"); return err }); err != nil || got != saved {
			t.Fatalf("after the %s: %+v, %v", after, got, err)
		}
		sim.CutPower()
		sim.Restore(nil, path)
	}
}
