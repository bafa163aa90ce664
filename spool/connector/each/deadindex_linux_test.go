package each

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestDeadIndexListsOnlyForAFailureThatItLacks(t *testing.T) {
	w := newTrackingFixture(t, `exit 65`)
	stop := w.start()
	defer func() { mustSucceed(t, stop()) }()
	fail := func(name string) Tracked {
		f := w.track(name)
		w.awaitState(f, "failed: exit code 65")
		w.awaitDeadLetter(name)
		return f
	}
	var index DeadIndex
	selected := func(ids ...spool.TrackingID) (names []string) {
		dead, idOf, err := index.Select(DeadLetters{Inbox: w.in}, ids)
		mustSucceed(t, err, dead.Each(t.Context(), func(d Dead) error {
			if idOf(d) != ids[0] {
				t.Errorf("%s has the id %s", d.Name, idOf(d))
			}
			names = append(names, d.Name)
			return nil
		}))
		return names
	}
	a, b := fail("a"), fail("b")
	wantFiles(t, "the first selection", selected(a.ID), "a")
	listing := index.last()
	wantFiles(t, "the second selection", selected(b.ID, "0123456789abcdef"), "b")
	wantFiles(t, "an unknown id", selected("0123456789abcdef"))
	if index.last() != listing {
		t.Error("the index has listed dead/ again")
	}
	wantFiles(t, "a later failure", selected(fail("c").ID), "c")
}

// awaitDeadLetter waits for a dead letter, which follows its note.
func (w *fixture) awaitDeadLetter(name string) {
	nodetest.Eventually(w.t, "the dead letter", func() (bool, string) {
		return slices.ContainsFunc(w.dead(), func(d Dead) bool { return d.Name == name }), name
	})
}
