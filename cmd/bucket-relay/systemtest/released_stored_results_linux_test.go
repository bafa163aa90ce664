package systemtest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This file has the parts of an archive that are about batches outside a farm: the journal of `each --results`, and a
// cancelled backlog of a copied directory.

var archivedResults = map[string]int{
	"out-pages/.each/*/*.scan.files/*": 2,
	"out-pages/.hidden":                1,
}

var archivedResultsTexts = map[string][]string{
	"in-scans/.relay/each/served":  {`"dropped"`},
	"in-scans/.relay/each/outputs": {`"left_out"`, `"files":0`},
	"out-cancelled/.copy/log":      {`"name":"cancelled"`},
}

// releasedScanCommand is the command that the release's each has run. The input "blank" has no result, and the result of
// "hidden" stays in the outbox. The input "scan" kills the runner.
const releasedScanCommand = `cd "$RELAY_RESULTS"
case $RELAY_NAME in
hidden) touch .hidden ;;
scan) touch page-1 page-2; kill -9 $PPID ;;
esac`

// startScanner runs `each --results` with a script.
func (w *world) startScanner(bin, script string) *process {
	return startProcess(w.t, filepath.Join(w.dir, "scanner.log"), bin, nil,
		"each", w.mkdir("in-scans"), "--results", w.mkdir("out-pages"), "--empty", "drop", "--", "sh", "-c", script)
}

func makeReleasedResults(w *world) {
	n := w.node("pages", w.outbox("pages", "pages")) // each reports unsent results only in the outbox of a node
	w.inbox("pages", "pages")
	n.bin = previousBinary(w.t)
	n.startReady()
	n.stop()
	in := w.mkdir("in-scans")
	w.writeEntries(in, "blank", "hidden")
	each := w.startScanner(n.bin, releasedScanCommand)
	each.awaitOutput("is not sent")
	nodetest.Within(w.t, waitLimit, "the tally", func() (bool, string) {
		tally := mustRead(w.t, filepath.Join(in, ".relay", "each", "served"))
		return strings.Contains(tally, `"dropped"`), tally
	})
	each.stop()
	w.writeEntries(in, "scan")
	w.startScanner(n.bin, releasedScanCommand).awaitEnd(waitLimit)
	// The runner has no crash point, so the test takes the two steps that precede the publication.
	mustRunScript(w.t, w.dir, `rm in-scans/.relay/each/try/1/*/scan; cd out-pages/.each/*; mv *.results 1.scan.files`)
}

// The input is gone, so the complete results are the only copy.
func TestReleasedCompleteResultsArePublished(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.11.0", func(t *testing.T, w *world) {
		each := w.startScanner(relayBinary(t), "exit 1")
		each.awaitOutput(`\.hidden" is not sent`) // known only from the release's log
		nodetest.Within(t, waitLimit, "the results", func() (bool, string) {
			got := listFiles(t, w.mkdir("out-pages"))
			return slices.Contains(got, "page-1") && slices.Contains(got, "page-2"), fmt.Sprint(got)
		})
		each.stop()
	})
}

// releasedCancellation is the node in the archive that copies a directory to two inboxes. The inbox "early" has got the
// files, and they were cancelled before the inbox "late" ever ran.
type releasedCancellation struct {
	sender, early, late *node
	source              string
}

func newReleasedCancellation(w *world) releasedCancellation {
	out, source := w.copiedOutbox("cancelled", "cancelled")
	return releasedCancellation{
		sender: w.node("canceller", out),
		early:  w.node("early", w.inbox("early", "cancelled")),
		late:   w.node("late", w.inbox("late", "cancelled")),
		source: source,
	}
}

// Unpacking changes the times of a file, so only a digest identifies its version. The first delivery records that digest.
func makeReleasedCancellation(w *world) {
	c := newReleasedCancellation(w)
	w.writeFile(filepath.Join(c.source, "cancelled"), "cancelled")
	c.sender.bin, c.early.bin = previousBinary(w.t), previousBinary(w.t)
	startAll(c.early, c.sender)
	c.early.inboxes[0].awaitFile("cancelled")
	c.sender.outboxes[0].awaitClaimed(0)
	if out := string(c.sender.command("queue", "drop", "cancelled", "--cancel", "--yes")); !strings.Contains(out, "1 unsent") {
		w.t.Fatal(out)
	}
	c.sender.stop()
	c.early.stop()
}

func TestReleasedCancelledFileIsNotSent(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.11.0", func(t *testing.T, w *world) {
		c := newReleasedCancellation(w)
		w.writeFile(filepath.Join(c.source, "new"), "new")
		startAll(c.early, c.late, c.sender)
		c.late.inboxes[0].awaitFile("new")
		_, _ = c.sender.cli("wait") // fails because of the cancelled file, but only after all others have arrived
		if got := inboxNames(t, c.late.inboxes[0]); !slices.Equal(got, []string{"new"}) {
			t.Errorf("the inbox has %q, want only the new file", got)
		}
	})
}
