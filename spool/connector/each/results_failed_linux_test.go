package each

import (
	"testing"
)

func TestInputWhoseOutputHasFailedStaysFailedWithoutTheOutput(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	failed, other := w.track("failed"), w.track("other")
	w.runUntil("failed done", "other done")
	why := Why{Code: "exit-65", Reason: "its result has failed", Tries: 1, Output: "cannot decode"}
	for range 2 {
		mustSucceed(t, FailOutput(w.in, failed.ID, why))
	}
	for f, want := range map[Tracked]bool{failed: false, other: true} {
		if awaits, err := AwaitsOutput(w.in, f.ID); awaits != want || err != nil {
			t.Errorf("%s awaits its output: %t, %v", f.Path, awaits, err)
		}
	}

	w.deliverOutput("failed")
	w.deliverOutput("other")
	w.start()
	w.awaitState(other, "processed")
	mustSucceed(t, FailOutput(w.in, other.ID, why)) // too late
	w.wantState(other, "processed")
	w.wantState(failed, "failed: a result has failed later")
	var dead []Dead
	mustSucceed(t, DeadLetters{Inbox: w.in}.Each(t.Context(), func(d Dead) error {
		dead = append(dead, d)
		return nil
	}))
	if len(dead) != 1 || dead[0].Name != "failed" || dead[0].Reason != why.Reason || dead[0].Output != why.Output {
		t.Errorf("the dead letters are %+v", dead)
	}
}
