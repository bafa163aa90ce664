package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// resultsPart has an inbox without the option results, and its node's history. The inbox has the results of the copied
// files "talk.mov" and "edited.mov", and no record of them.
var resultsPart = part{
	name:     "results",
	releases: []release{"0.12.0"},
	write:    makeResultsPart,
	texts:    map[string][]string{"in-shelf/talk.out": {"draft"}, "data-shelf/history/*": {`"input":"talk.mov"`}},
}

// plainShelf is a releasedShelf with a copied directory and a plain inbox.
type plainShelf struct {
	releasedShelf
	library string
}

func newPlainShelf(w *world) plainShelf {
	w.cluster("press", "mode: one", "failover_after: never")
	out, library := w.copiedOutbox("author", "press")
	s := releasedShelf{
		world:  w,
		author: w.node("author", out),
		press:  w.node("press", w.inbox("press", "press", asWorker), w.outbox("press", "shelf")),
		shelf:  w.node("shelf", w.inbox("shelf", "shelf")),
	}
	return plainShelf{releasedShelf: s, library: library}
}

// convert gives both originals a content, and starts the nodes and a command that copies them.
func (s plainShelf) convert(bin, content string) *process {
	for _, name := range []string{"talk.mov", "edited.mov"} {
		s.writeFile(filepath.Join(s.library, name), content)
	}
	s.author.bin, s.press.bin, s.shelf.bin = bin, bin, bin
	startAll(s.shelf, s.press, s.author)
	return s.startEach(bin, `cp "$1" "$2.out"`)
}

func (s plainShelf) awaitResult(name, content string) {
	nodetest.Within(s.t, waitLimit, "the result "+name, func() (bool, string) {
		got, err := os.ReadFile(filepath.Join(s.shelf.inboxes[0].dir, name))
		return string(got) == content, fmt.Sprintf("%q, %v", got, err)
	})
}

func makeResultsPart(w *world) {
	s := newPlainShelf(w)
	each := s.convert(previousBinary(w.t), "draft")
	s.awaitResult("talk.out", "draft")
	s.awaitResult("edited.out", "draft")
	each.stop()
	for _, n := range []*node{s.author, s.press, s.shelf} {
		n.stop()
	}
	mustRunScript(w.t, w.dir, "rm -rf *-author *-press")
}

func TestReleasedResultsAreAdoptedUnlessTheyWereChanged(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	resultsPart.forEach(t, func(t *testing.T, w *world) {
		s := newPlainShelf(w)
		in := s.shelf.inboxes[0]
		w.renewHistory(s.shelf)
		w.writeFile(filepath.Join(in.dir, "edited.out"), "fixed")
		s.convert(relayBinary(t), "final")
		s.author.awaitMatch("dead ls --workers", "result-name-taken", "edited.out.* was changed.* the option replace")
		s.awaitResult("talk.out", "final")
		names := inboxNames(t, in)
		if got := mustRead(t, filepath.Join(in.dir, "edited.out")); got != "fixed" || len(names) != 2 {
			t.Errorf("edited.out has %q, and the inbox has %q", got, names)
		}
	})
}

// A released worker divides a run among the inboxes, and a released inbox gathers none.
func TestReleasedAndCurrentNodesDeliverEachResultOnceInModeOne(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachMixedFarm(t, configureFarm, func(t *testing.T, f *farm) {
		second := f.netInbox("second", "done")
		f.hub.inboxes = append(f.hub.inboxes, second)
		f.hub.startReady()
		f.hub.awaitListed("second")
		f.mustRun("clusters", "set", "done", "--mode", "one")
		f.invite()
		f.startWorker("--", "sh", "-c", `for page in 1 2 3 4 5 6 7 8; do cp "$0" "$1-$page"; done`, "{}", "{result}")
		f.submit("book")
		f.jobs.awaitEmpty(waitLimit)
		got := slices.Sorted(slices.Values(append(inboxNames(t, f.results), inboxNames(t, second)...)))
		if want := "[book-1 book-2 book-3 book-4 book-5 book-6 book-7 book-8]"; fmt.Sprint(got) != want {
			t.Errorf("the inboxes have %q", got)
		}
	})
}
