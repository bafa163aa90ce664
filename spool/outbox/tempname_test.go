package outbox

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestTemporaryNameWaitsForRename(t *testing.T) {
	for _, ending := range []string{"~", ".tmp", ".TMP", ".part", ".Partial", ".filepart", ".crdownload", "._COPYING_", ".lftp", ".writing"} {
		for _, m := range []intake.Readiness{intake.Auto, intake.Quiet, intake.Rename} {
			d := newOutboxDir(t)
			o := d.mustOpen(mode(m), func(c *Config) { c.Grace, c.Settle = 1, 1 })
			d.write("a"+ending, "1")
			o.Rescan()
			mustStay(t, o, "a"+ending, intake.AwaitsRename)
			if s := o.Stats(); s.Unclaimed != 1 {
				t.Errorf("%s: %d files wait", ending, s.Unclaimed)
			}
			d.rename("a"+ending, "a")
			o.Rescan()
			if it := mustPick(t, o, 1)[0]; it.Name != "a" {
				t.Errorf("%s: took %s", ending, it.Name)
			}
		}
	}
}

func TestFinalNameThatLooksTemporaryIsClaimed(t *testing.T) {
	final := func(intake.File) intake.File { v := routeTo(testQueue); v.Verdict.Decision = intake.Send; return v }
	d := newOutboxDir(t)
	o := d.mustOpen()
	d.write("allowed.part", "1")
	o.Rescan()
	mustPickWith(t, o, 1, final)

	d = newOutboxDir(t)
	o = d.mustOpen(mode(intake.DoneFile))
	d.write("marked.part", "1")
	d.write("marked.part.done", "")
	o.Rescan()
	mustPick(t, o, 1)

	needLinux(t)
	d = newOutboxDir(t)
	o = d.mustOpen(watched)
	mustPickNothing(t, o)
	d.moveIn("moved.part", "1")
	mustPick(t, o, 1)
}

func TestTemporaryNameLeavesStatsAfterRename(t *testing.T) {
	needWriterDetection(t)
	d := newOutboxDir(t)
	o := d.mustOpen(watched)
	mustPickNothing(t, o)
	d.write("a.part", "1")
	mustStay(t, o, "a.part", intake.AwaitsRename)
	d.rename("a.part", "a")
	mustPick(t, o, 1)
	for deadline := time.After(time.Minute); o.Stats().Unclaimed > 0; {
		select {
		case <-o.Wake():
			mustPickNothing(t, o)
		case <-deadline:
			t.Fatalf("stats %+v", o.Stats())
		}
	}
}
