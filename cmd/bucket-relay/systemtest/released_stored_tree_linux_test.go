package systemtest

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

const (
	// releasedTreeDir is the directory in the archive that is copied with `tree`.
	releasedTreeDir = "copied-tree"
	// releasedTreeSnapshot is an earlier state of the inbox "tree", which lacks the directory "second".
	releasedTreeSnapshot = "in-tree-snapshot"
	releasedTreeMarker   = "queued/complete"
)

var archivedTree = map[string]int{
	"copied-tree/*/.hidden":               3,
	"in-tree/*/.hidden":                   2,
	"in-tree/*/empty":                     2,
	"in-tree/*/run":                       2,
	"in-tree/.relay/tree":                 1,
	"in-tree-snapshot/.relay/ledger.db":   1,
	"out-tree/.copy/discards/*":           1,
	"out-tree/.copy/needs-log":            1,
	"out-tree/.copy/origin":               1,
	"out-tree/.copy/tallies":              1,
	"out-tree/.copy/withheld/*":           1,
	"out-tree/.relay/queues/trees@tree/*": 6,
}

var archivedTreeTexts = map[string][]string{
	"out-tree/.copy/log": {
		`"set_up"`, `"accepts"`, `"unaccepted"`, `"executable"`, `"later"`, `"follows"`, `"withheld"`, `"discarded"`,
		`"rollbacks"`, `"fresh"`, `"lane":"existing.`,
	},
	"in-tree/.relay/ledger.db":   {"tallies"},
	"data-tree-copier/history/*": {`"taken_over"`},
}

// releasedTree is the node in the archive that copies a tree to two inboxes.
//
// The inbox "tree" has taken over the file "existing". It then got its option `tree`, and has returned to a snapshot
// once. It has received the directories "first" and "second", and has been offline since. An operator has dropped its
// copy of the file "dropped". The directory "queued" waits in its queue, except for the marker, which is withheld.
//
// The inbox "plain" has only the option `subdirectories`. Its copy of the file "noted" was dropped while the log was
// missing, so only a note records that. The copy for the inbox "tree" is still queued.
type releasedTree struct {
	*world
	copier, tree, plain *node
	source              string
}

func newReleasedTree(w *world) *releasedTree {
	r := &releasedTree{world: w, source: w.mkdir(releasedTreeDir)}
	r.copier = w.node("tree-copier", w.outbox("tree", "trees", fmt.Sprintf("copy: %q", r.source), "tree: true", "send_last: complete"))
	r.tree = w.node("tree", w.inbox("tree", "trees", "tree: true"))
	r.plain = w.node("plain", w.inbox("plain", "trees", "subdirectories: true"))
	return r
}

// treeEntries returns the paths of the entries of one directory. A final slash marks an empty directory.
func treeEntries(dir string) []string {
	return []string{dir + "/.hidden", dir + "/.config/Grüße 100%", dir + "/empty/", dir + "/data", dir + "/run"}
}

// writeEntries creates entries of a tree. The files named "run" are executable.
func (w *world) writeEntries(top string, names ...string) {
	w.t.Helper()
	for _, name := range names {
		dir, file := filepath.Split(name)
		err := os.MkdirAll(filepath.Join(top, dir), 0o750)
		if err == nil && file != "" {
			err = os.WriteFile(filepath.Join(top, name), storedBody(name), treeMode(file))
		}
		if err != nil {
			w.t.Fatal(err)
		}
	}
}

func treeMode(file string) fs.FileMode {
	if file == "run" {
		return 0o700
	}
	return 0o600
}

func makeReleasedTree(w *world) {
	r, bin := newReleasedTree(w), previousBinary(w.t)
	r.copier.bin, r.tree.bin, r.plain.bin = bin, bin, bin
	r.makeDelivered()
	r.makeQueued()
}

// makeDelivered starts the nodes, and leaves the inbox "tree" with every entry.
func (r *releasedTree) makeDelivered() {
	in := r.tree.inboxes[0]
	r.writeEntries(in.dir, "existing")
	r.writeEntries(r.source, append(treeEntries("first"), "existing")...)
	r.writeFile(filepath.Join(r.source, "changed"), "draft")
	options := in.options
	in.options = nil
	startAll(r.tree, r.plain, r.copier)
	r.copier.command("wait")
	r.tree.stop()
	in.options = options
	r.tree.startReady()
	r.awaitDelivered(treeEntries("first")...)

	r.takeSnapshot()
	r.writeEntries(r.source, "changed")
	r.awaitDelivered("changed")
	r.tree.stop()
	r.returnToSnapshot()
	r.tree.startReady()
	r.awaitDelivered("changed")

	r.takeSnapshot()
	r.writeEntries(r.source, treeEntries("second")...)
	r.awaitDelivered(treeEntries("second")...)
}

// makeQueued leaves the dropped, queued and withheld copies, and stops the nodes.
func (r *releasedTree) makeQueued() {
	r.tree.stop()
	r.writeEntries(r.source, "dropped")
	r.awaitEntries(r.plain.inboxes[0], "dropped")
	r.awaitCopies(".relay/queues/trees@plain", 0)
	r.awaitCopies(".relay/queues/trees@tree", 1)
	r.copier.command("queue", "drop", "trees@tree", "--yes")

	queued := treeEntries("queued")
	r.writeEntries(r.source, queued...)
	r.awaitCopies(".relay/queues/trees@tree", len(queued))
	r.writeEntries(r.source, releasedTreeMarker)
	r.awaitEntries(r.plain.inboxes[0], releasedTreeMarker)
	r.awaitCopies(".relay/queues/trees@plain", 0)
	r.awaitCopies(".copy/withheld", 1)

	r.plain.stop()
	r.writeEntries(r.source, "noted")
	r.awaitCopies(".relay/queues/trees@tree", len(queued)+1)
	r.awaitCopies(".relay/queues/trees@plain", 1)
	r.copier.stop()

	log := filepath.Join(r.copier.outboxes[0].dir, ".copy", "log")
	mustRename(r.t, log, filepath.Join(r.dir, "lost-log"))
	r.copier.startReady()
	r.copier.command("queue", "drop", "trees@plain", "--yes")
	r.copier.stop()
	mustRename(r.t, filepath.Join(r.dir, "lost-log"), log)
}

func (r *releasedTree) takeSnapshot() {
	r.tree.stop()
	mustRunScript(r.t, r.dir, fmt.Sprintf("rm -rf %s; cp -a in-tree %[1]s", releasedTreeSnapshot))
	r.tree.startReady()
}

// returnToSnapshot replaces the inbox "tree", whose node must not run.
func (r *releasedTree) returnToSnapshot() {
	mustRunScript(r.t, r.dir, fmt.Sprintf("rm -r in-tree; mv %s in-tree", releasedTreeSnapshot))
}

// awaitCopies waits until a directory of the staging area has n files.
func (r *releasedTree) awaitCopies(dir string, n int) {
	r.t.Helper()
	nodetest.Within(r.t, waitLimit, fmt.Sprintf("%d copies in %s", n, dir), func() (bool, string) {
		copies := listFiles(r.t, filepath.Join(r.copier.outboxes[0].dir, dir))
		return len(copies) == n, fmt.Sprintf("%q", copies)
	})
}

// awaitDelivered waits until the inbox "tree" has some entries, and the sender has all receipts.
func (r *releasedTree) awaitDelivered(names ...string) {
	r.t.Helper()
	r.wait() // makes the sender query the inboxes at once
	r.awaitEntries(r.tree.inboxes[0], names...)
	r.wait()
}

// wait runs the command wait, which may fail only for the dropped files, and for the entries that the inbox "plain" does
// not accept.
func (r *releasedTree) wait() {
	r.t.Helper()
	code, out, errText := r.copier.runCommand("wait")
	lacksTree := code == 1 && strings.Contains(out, "for an inbox without tree") && strings.Contains(errText, "has left out entries")
	lacksDropped := code == 1 && strings.Contains(errText, "it has 2 cancelled or discarded files")
	if code != 0 && !lacksTree && !lacksDropped {
		r.t.Fatalf("wait: exit code %d\n%s%s", code, out, errText)
	}
}

func (w *world) awaitEntries(in *inbox, names ...string) {
	w.t.Helper()
	for _, name := range names {
		nodetest.Within(w.t, waitLimit, name+" in inbox "+in.id, func() (bool, string) {
			err := checkEntry(in.dir, name)
			return err == nil, fmt.Sprint(err)
		})
	}
}

// checkEntry compares the kind, the content and the executable bit of an entry with those that writeEntries gives it.
func checkEntry(top, name string) error {
	path := filepath.Join(top, name)
	_, file := filepath.Split(name)
	if file == "" {
		entries, err := os.ReadDir(path)
		if len(entries) > 0 {
			return fmt.Errorf("the directory has %v", entries)
		}
		return err
	}
	body, info, err := readWhole(path)
	if err != nil {
		return err
	}
	if !slices.Equal(body, storedBody(name)) || info.Mode()&0o100 != treeMode(file)&0o100 {
		return fmt.Errorf("the file has mode %s and the content %q", info.Mode(), body)
	}
	return nil
}

// forEachReleasedTree runs a test on the unpacked tree of each release that has one. No node runs yet.
func forEachReleasedTree(t *testing.T, test func(*testing.T, *releasedTree)) {
	forEachReleaseSince(t, "0.8.0", func(t *testing.T, rel release) {
		r := newReleasedTree(newWorld(t))
		unpackReleased(t, rel, r.dir)
		test(t, r)
	})
}

// The test removes the originals of the queued entries, so they can arrive only from the release's copies. It also removes
// the delivered entries from the inbox, where a repeated entry would otherwise be invisible.
func TestReleasedTreeQueueIsDelivered(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleasedTree(t, func(t *testing.T, r *releasedTree) {
		in, plain := r.tree.inboxes[0], r.plain.inboxes[0]
		r.awaitEntries(in, slices.Concat(treeEntries("first"), treeEntries("second"), []string{"existing", "changed"})...)
		mustRunScript(t, r.dir, "rm -r in-tree/* in-plain/*")
		mustRunScript(t, r.source, "rm -r queued")
		want := r.mkdir("want")
		queued := append(treeEntries("queued"), releasedTreeMarker, "noted")
		r.writeEntries(want, queued...)

		startAll(r.tree, r.plain)
		for _, start := range []string{"first-start", "second-start"} {
			r.writeEntries(r.source, treeEntries(start)...)
			r.writeEntries(want, treeEntries(start)...)
			r.copier.startReady()
			r.awaitDelivered(queued...)
			checkSameTree(t, want, in.dir)
			r.checkDiscarded(2)
			r.copier.stop()
		}
		got := slices.DeleteFunc(listFiles(t, plain.dir), func(name string) bool { return strings.HasPrefix(name, ".relay/") })
		if want := []string{"first-start/data", "first-start/run", "second-start/data", "second-start/run"}; !slices.Equal(got, want) {
			t.Errorf("the inbox without the option has %q, want %q", got, want)
		}
	})
}

// checkDiscarded checks how many files the sender reports as left out because a copy was dropped.
func (r *releasedTree) checkDiscarded(want int) {
	r.t.Helper()
	var response struct{ Spools []httpapi.Spool }
	r.copier.spools(&response)
	leftOut := response.Spools[0].LeftOut
	if !slices.ContainsFunc(leftOut, func(l httpapi.LeftOut) bool { return l.Kind == "discarded" && l.Entries == want }) {
		r.t.Errorf("the sender leaves out %+v, want %d discarded files", leftOut, want)
	}
}

// Only the release's log shows which entries the inbox "plain" has not accepted.
func TestReleasedTreeFollowsWhenAnInboxAcceptsIt(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleasedTree(t, func(_ *testing.T, r *releasedTree) {
		plain := r.plain.inboxes[0]
		plain.options = []string{"tree: true"}
		startAll(r.tree, r.plain, r.copier)
		queued := append(treeEntries("queued"), releasedTreeMarker)
		r.awaitDelivered(queued...)
		r.awaitEntries(plain, slices.Concat(treeEntries("first"), treeEntries("second"), queued, []string{"changed"})...)
	})
}

// Only the release's tallies show that the inbox has lost deliveries.
func TestReleasedTreeInboxIsRefilledAfterASnapshot(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleasedTree(t, func(_ *testing.T, r *releasedTree) {
		r.returnToSnapshot()
		startAll(r.tree, r.plain, r.copier)
		r.awaitDelivered(slices.Concat(treeEntries("second"), treeEntries("queued"))...)
	})
}
