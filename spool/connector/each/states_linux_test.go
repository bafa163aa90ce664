package each

import (
	"os"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestProcessedFileDoesNotReturnAfterAPowerCut(t *testing.T) {
	for name, script := range map[string]string{"first attempt": "true", "second attempt": `test "$RELAY_ATTEMPT" = 2`} {
		t.Run(name, func(t *testing.T) {
			d, w := disktest.New(t), newTrackingFixture(t, script)
			w.cfg.Tries, w.cfg.seams.open = 2, d.Open
			f := w.track("a")
			w.runWhile(func() bool { return !slices.Contains(w.outcomes(), "a done") })
			root, err := d.Open(w.in)
			mustSucceed(t, err)
			states, err := States(root, []Tracked{f})
			if mustSucceed(t, err, root.Close()); states[0].State != spool.ProcessingDone {
				t.Fatalf("state: %v", states[0])
			}
			d.CutPower()
			d.Restore(nil, w.in)
			if back := append(glob(w.inJournal(tryDir, "*", "*")), glob(w.inJournal(notesDir, "*"))...); len(back) > 0 {
				t.Errorf("back after the power cut: %q", back)
			}
		})
	}
}

// The test removes the note as a runner does that has not synced the removal yet.
func TestRemovedNoteDoesNotReturnAfterAPowerCut(t *testing.T) {
	d, w := disktest.New(t), newTrackingFixture(t, "true")
	f := w.track("a")
	w.runWhile(func() bool { return !slices.Contains(w.outcomes(), "a done") })
	mustSucceed(t, os.WriteFile(w.inJournal(notesDir, string(f.ID)), nil, 0o600))
	root, rootErr := d.Open(w.in)
	notes, notesErr := d.Open(w.inJournal(notesDir))
	mustSucceed(t, rootErr, notesErr)
	mustSucceed(t, notes.Remove(string(f.ID)), notes.Close())
	_, err := States(root, []Tracked{f})
	mustSucceed(t, err, root.Close())
	d.CutPower()
	d.Restore(nil, w.in)
	w.wantState(f, "processed")
}
