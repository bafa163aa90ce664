package systemtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This file has the parts that are about outboxes and inboxes.

// archivePart has an outbox's archive with three versions of one file. Each release has its own suffixes for their names.
var archivePart = part{
	name:     "archive",
	releases: []release{"0.2.0", "0.3.0"},
	write:    makeArchivePart,
	texts:    map[string][]string{"taken-sent/stock*~*": {"22", "333"}},
}

func (w *world) archivingPair() (up, down *node) {
	out := w.outbox("out", "c", fmt.Sprintf("after: { archive: %q }", w.mkdir("taken-sent")))
	return w.node("up", out), w.node("down", w.inbox("c_1", "c", "on_conflict: replace"))
}

func makeArchivePart(w *world) {
	up, down := w.archivingPair()
	up.bin, down.bin = previousBinary(w.t), previousBinary(w.t)
	startAll(down, up)
	for _, text := range []string{"1", "22", "333"} {
		newProducer(w.t, up.outboxes[0].dir, nil).rename("stock.csv", []byte(text))
		nodetest.Within(w.t, waitLimit, "the archive", func() (bool, string) {
			names := listFiles(w.t, w.mkdir("taken-sent"))
			return len(names) == len(text), fmt.Sprint(names)
		})
	}
	up.stop()
	down.stop()
	mustRunScript(w.t, w.dir, "rm -rf in-c_1/stock.csv data-up/history data-down/history") // a history would expire
}

// The archived versions are resent under their name, and in their order.
func TestReleasedArchiveIsResent(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	archivePart.forEach(t, func(t *testing.T, w *world) {
		up, down := w.archivingPair()
		startAll(down, up)
		if code, text, errText := up.runCommand("resend", "--all", "--match", "stock.csv", "--yes"); code != 0 || text != "3 files queued\n" {
			t.Fatalf("%d %s%s", code, text, errText)
		}
		for _, n := range []*node{down, up} {
			n.awaitHistory(`.* 1  \S+  stock.csv`, `.* 2  \S+  stock.csv`, `.* 3  \S+  stock.csv`)
		}
		if got := mustRead(t, filepath.Join(down.inboxes[0].dir, "stock.csv")); got != "333" {
			t.Errorf("the inbox has %q", got)
		}
	})
}

// inboxPart has an inbox whose node was killed just after it had published the file "prices". The file's row is PREPARED
// and has no provenance, and its tag names no sender.
var inboxPart = part{
	name:     "inbox",
	releases: []release{"0.4.0"},
	write:    makeInboxPart,
	texts:    map[string][]string{"in-replacing/prices": {"tuesday"}, "data-down/history/*": {`"prices"`}},
}

func (w *world) replacingPair() (up, down *node) {
	return w.node("up", w.outbox("out", "c")), w.node("down", w.inbox("replacing", "c", "on_conflict: replace"))
}

// putPrices puts a version of the file "prices" into the outbox.
func (w *world) putPrices(out *outbox, content string, mtime time.Time) {
	w.t.Helper()
	partial := filepath.Join(out.dir, ".new")
	w.writeFile(partial, content)
	if err := errors.Join(os.Chtimes(partial, mtime, mtime), os.Rename(partial, filepath.Join(out.dir, "prices"))); err != nil {
		w.t.Fatal(err)
	}
}

var pricesTuesday = time.Date(2020, time.January, 7, 0, 0, 0, 0, time.UTC)

func makeInboxPart(w *world) {
	up, down := w.replacingPair()
	up.bin, down.bin = previousBinary(w.t), previousBinary(w.t)
	startAll(down, up)
	w.putPrices(up.outboxes[0], "tuesday", pricesTuesday)
	up.outboxes[0].awaitEmpty(waitLimit)
	nodetest.Within(w.t, waitLimit, "the history", func() (bool, string) {
		all, _ := down.history(time.Unix(1, 0))
		return len(all) == 1, fmt.Sprintf("%+v", all)
	})
	down.kill()
	up.stop()
}

func TestReleasedPreparedRowIsNotListedAgain(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	inboxPart.forEach(t, func(t *testing.T, w *world) {
		up, down := w.replacingPair()
		w.renewHistory(down)
		startAll(down, up)
		w.store(up.outboxes[0], "new")
		up.outboxes[0].awaitEmpty(waitLimit)
		pollCommand(t, "one entry for each file", func() (bool, string) {
			all, _ := down.history(time.Unix(1, 0))
			var names []string
			for _, d := range all {
				names = append(names, d.Name)
			}
			slices.Sort(names)
			return slices.Equal(names, []string{"new", "prices"}), fmt.Sprintf("%+v", all)
		})
	})
}

// Between two nodes, the modification time in the stored tag decides.
func TestReleasedFileIsNotReplacedByAnOlderOne(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	inboxPart.forEach(t, func(t *testing.T, w *world) {
		_, down := w.replacingPair()
		out := w.outbox("other", "c")
		startAll(down, w.node("other", out))
		send := func(content string, days int, want string) {
			w.putPrices(out, content, pricesTuesday.AddDate(0, 0, days))
			out.awaitEmpty(waitLimit)
			if got := mustRead(t, filepath.Join(down.inboxes[0].dir, "prices")); got != want {
				t.Errorf("after %s, the inbox has %s, want %s", content, got, want)
			}
		}
		send("monday", -1, "tuesday")
		send("wednesday", 1, "wednesday")
	})
}

// retainedPart has an outbox that retains files without a record of their digests. Their inbox is lost.
var retainedPart = part{
	name:     "retained",
	releases: []release{"0.5.0"},
	write:    makeRetainedPart,
	texts:    map[string][]string{"out-out/.relay/queues/*/*": storedNames("old-")},
}

func (w *world) retainingPair() (up, down *node) {
	return w.node("up", w.outbox("out", "c")), w.node("down", w.inbox("in", "c", acknowledgeProcessed))
}

func makeRetainedPart(w *world) {
	up, down := w.retainingPair()
	up.bin, down.bin = previousBinary(w.t), previousBinary(w.t)
	startAll(down, up)
	w.store(up.outboxes[0], storedNames("old-")...)
	up.awaitBody("/v1/spools", `"retained":{"files":5,`)
	up.stop()
	down.stop()
	mustRunScript(w.t, w.dir, "rm -r in-in data-down")
}

func TestReleasedRetainedFilesRefillALostInbox(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	retainedPart.forEach(t, func(t *testing.T, w *world) {
		up, down := w.retainingPair()
		startAll(down, up)
		arrived := readInboxOf(t, down.inboxes[0].dir, identifyStored, takeAll)
		arrived.await(waitLimit, len(storedNames("old-")))
		up.outboxes[0].awaitEmpty(waitLimit)
		arrived.checkIDs(storedNames("old-")...)
		if dead := up.outboxes[0].dead(); len(dead) > 0 {
			t.Errorf("the outbox has the dead letters %q", dead)
		}
	})
}
