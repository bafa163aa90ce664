package each

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

var whyLater = Why{Code: "exit-65", Reason: "its result has failed", Tries: 1}

// newFailingFixture returns a stopped runner whose only input is failing.
func newFailingFixture(t *testing.T) (*fixture, Tracked) {
	t.Helper()
	w := newFixture(t, "cat")
	w.useOutbox()
	f := w.track("job")
	w.runUntil("job done")
	mustSucceed(t, SetResultState(w.in, f.ID, spool.ResultsFailing, whyLater))
	w.wantState(f, "failed: "+spool.ReasonResultFailing)
	return w, f
}

func (w *fixture) wantResultState(f Tracked, want spool.ResultState) {
	w.t.Helper()
	if got, err := ResultStateOf(w.in, f.ID); got != want || err != nil {
		w.t.Errorf("the outputs have the state %d, want %d: %v", got, want, err)
	}
}

func TestFailingInputIsDoneWhenItsOutputLeaves(t *testing.T) {
	t.Parallel()
	w, f := newFailingFixture(t)
	w.deliverOutput("job")
	w.start()
	w.awaitState(f, "processed")
	if left := glob(w.inJournal(deadDir, "*")); len(left) > 0 {
		t.Errorf("the dead letters are %q", left)
	}
}

func TestRetryOfAFailingInputKeepsItsOutputs(t *testing.T) {
	t.Parallel()
	w, f := newFailingFixture(t)
	mustSucceed(t, DeadLetters{Inbox: w.in}.Retry(t.Context(), func(Dead) bool { return true }))
	w.wantResultState(f, spool.ResultsRetried)
	w.wantState(f, "pending")
	mustSucceed(t, SetResultState(w.in, f.ID, spool.ResultsAwaited, Why{}))
	w.wantResultState(f, spool.ResultsAwaited)
}

func TestInputWhoseOutputIsDiscardedIsNeverDone(t *testing.T) {
	t.Parallel()
	w, f := newFailingFixture(t)
	mustSucceed(t, SetResultState(w.in, f.ID, spool.ResultsIncomplete, whyLater))
	mustSucceed(t, SetResultState(w.in, f.ID, spool.ResultsAwaited, Why{})) // the node no longer finds a failed output
	w.deliverOutput("job")
	other := w.track("other")
	w.runUntil("job done", "other done")
	w.deliverOutput("other")
	w.start()
	w.awaitState(other, "processed")
	w.wantResultState(f, spool.ResultsIncomplete)
	w.wantState(f, "failed: "+spool.ReasonResultDiscarded)
}
