package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This file has the parts of an archive that are about the record of a copied directory: an incomplete marker, a
// restored record, a first start without a record, and a damaged original.

var archivedRecordTexts = map[string][]string{
	"out-incomplete/.copy/log":     {`"written_at"`, `"unscanned"`, `"lacks"`},
	"out-doubting/.copy/log":       {`"doubted"`, `"forgotten"`, `"omits_skipped"`, `"due_from"`},
	"data-registry/sites.json":     {`"removed_name"`},
	"data-selective/outboxes.json": {`"exclude_rules"`},
	"data-recovered/restore.json":  {`"no_sites"`},
}

var (
	archivedRefillTexts = map[string][]string{"out-doubting/.copy/log": {`"delivered"`}}
	archivedDamageTexts = map[string][]string{"out-damaged/.copy/log": {`"damage"`, `"holders"`}}
)

// awaitLogged waits until the record of a copied directory has a field or a name.
func (w *world) awaitLogged(out *outbox, field string) {
	w.t.Helper()
	nodetest.Within(w.t, waitLimit, field+" in the record", func() (bool, string) {
		log := mustRead(w.t, filepath.Join(out.dir, ".copy", "log"))
		return strings.Contains(log, `"`+field+`"`), fmt.Sprintf("%q", log)
	})
}

// releasedIncomplete configures the node in the archive that withholds the marker "complete", because the file
// "vanished" was deleted from the backlog of an offline inbox.
func (w *world) releasedIncomplete() (sender, receiver *node, source string) {
	out, source := w.copiedOutbox("incomplete", "batches", "send_last: complete", "copy_buffer: 1MiB")
	return w.node("incomplete", out), w.node("batches", w.inbox("batches", "batches")), source
}

func makeReleasedIncomplete(w *world) {
	sender, receiver, source := w.releasedIncomplete()
	sender.bin, receiver.bin = previousBinary(w.t), previousBinary(w.t)
	out := sender.outboxes[0]
	sender.startReady()
	sender.command("wait") // ends the set-up
	for i := range 16 {    // fills the buffer
		w.writeEntries(source, fmt.Sprint("part-", i))
	}
	out.awaitClaimed(16)
	w.writeEntries(source, "vanished")
	w.awaitLogged(out, "vanished")
	w.writeEntries(source, "complete")
	w.awaitLogged(out, "complete")
	mustRunScript(w.t, source, "rm vanished")
	receiver.startReady()
	w.awaitLogged(out, "lacks")
	out.awaitEmpty(waitLimit)
	sender.stop()
	receiver.stop()
}

// Unpacking writes the marker again, which would release it. The test removes it, so only the withheld copy remains.
func TestReleasedIncompleteMarkerAwaitsItsData(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.9.0", func(t *testing.T, w *world) {
		sender, receiver, source := w.releasedIncomplete()
		mustRunScript(t, source, "rm complete")
		startAll(receiver, sender)
		nodetest.Within(t, waitLimit, "the decision about the copy", func() (bool, string) {
			return strings.Contains(sender.output(), "a marker is not sent"), sender.tail()
		})
		if checkEntry(receiver.inboxes[0].dir, "complete") == nil {
			t.Error("the marker has arrived without its data")
		}
		w.writeEntries(source, "vanished", "complete")
		w.awaitEntries(receiver.inboxes[0], "vanished", "complete")
	})
}

// releasedDoubts configures the node in the archive whose tree and record were restored. Its inbox has a later version of
// the file "reverted", and the file "deleted", which has left the tree. It has been offline since the restore.
func (w *world) releasedDoubts() (sender, receiver *node, source string) {
	out, source := w.copiedOutbox("doubting", "doubted", "tree: true")
	return w.node("doubting", out), w.node("doubted", w.inbox("doubted", "doubted", "tree: true")), source
}

func makeReleasedDoubts(w *world) {
	sender, receiver, source := w.releasedDoubts()
	sender.bin, receiver.bin = previousBinary(w.t), previousBinary(w.t)
	w.writeEntries(source, "reverted", "deleted")
	startAll(receiver, sender)
	sender.command("wait")
	mustRunScript(w.t, source, "rm deleted")
	sender.command("wait")
	sender.command("wait")
	w.awaitLogged(sender.outboxes[0], "forgotten")
	sender.stop()
	mustRunScript(w.t, w.dir, "cp out-doubting/.copy/log saved-log; echo later >copied-doubting/reverted")
	sender.startReady()
	sender.command("wait")
	sender.stop()
	receiver.stop()

	w.writeEntries(source, "reverted", "added")
	mustRunScript(w.t, w.dir, "rm -r data-doubting out-doubting/.relay out-doubting/.copy/*; mv saved-log out-doubting/.copy/log")
	sender.startReady()
	w.awaitLogged(sender.outboxes[0], "added")
	w.awaitLogged(sender.outboxes[0], "omits_skipped")
	sender.stop()
}

func TestReleasedRestoredRecordIsComparedWithTheInbox(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.9.0", func(t *testing.T, w *world) {
		sender, receiver, source := w.releasedDoubts()
		startAll(receiver, sender)
		w.awaitEntries(receiver.inboxes[0], "reverted", "added")
		sender.command("wait")

		path := filepath.Join(receiver.inboxes[0].dir, "deleted")
		before, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		w.writeEntries(source, "deleted")
		sender.command("wait")
		if after, err := os.Stat(path); err != nil || !os.SameFile(before, after) {
			t.Errorf("the file that has returned was sent again (%v)", err)
		}
	})
}

// releasedFirstStart configures the member in the archive that has removed the site "returning", and a copied directory
// whose first start no member has confirmed.
func (w *world) releasedFirstStart() (hub *node, out *outbox, source string) {
	hub = w.member("registry", w.netInbox("registry", "firsts"))
	withKey(filepath.Join(w.mkdir(releasedHubDir), "registry.key"), hub)
	out, source = w.copiedOutbox("first", "firsts", "needs_record: true", "send_existing: true")
	return hub, out, source
}

func makeReleasedFirstStart(w *world) {
	hub, out, source := w.releasedFirstStart()
	w.networkKey(filepath.Join(releasedHubDir, "registry.key"))
	hub.bin = previousBinary(w.t)
	hub.startReady()
	removed := w.site("returning", hub.invitedToken("returning", "--send", "firsts"), []*node{hub}, w.outbox("returning", "firsts"))
	site := w.site("newcomer", hub.invitedToken("newcomer", "--send", "firsts"), []*node{hub}, out)
	removed.bin, site.bin = hub.bin, hub.bin
	removed.startReady()
	hub.awaitSite("returning", "listed", func(s httpapi.Site) bool { return s.Version != "" })
	removed.stop()
	hub.mustChange("sites", "rm", "returning", "--force")
	hub.stop()

	w.writeEntries(source, "existing")
	settings := site.writeConfig() // only the default staging area gets a proposal
	w.writeFile(settings, strings.Replace(mustRead(w.t, settings), fmt.Sprintf("spool: %q", out.dir), "", 1))
	site.process = startProcess(w.t, filepath.Join(w.dir, "newcomer.log"), site.bin, nil, "start", "--config", settings)
	site.awaitMatch("spools", "first start")
	site.stop()
	mustRunScript(w.t, w.dir, "mv data-newcomer/"+config.CopiesDir+"/*/.copy out-first; test -e out-first/.copy/first")
}

func TestReleasedFirstStartIsConfirmedUnlessTheSiteWasRemoved(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	for name, isFirst := range map[string]bool{"newcomer": true, "returning": false} {
		t.Run(name, func(t *testing.T) {
			forEachWorldSince(t, "0.9.0", func(t *testing.T, w *world) {
				hub, out, _ := w.releasedFirstStart()
				w.renewTimes(filepath.Join(hub.dataDir(), "sites.json")) // a removed site is remembered for 90 days
				hub.startReady()
				site := w.site(name, hub.invitedToken(name, "--send", "firsts"), []*node{hub}, out)
				site.start()
				if isFirst {
					w.awaitEntries(hub.inboxes[0], "existing")
					return
				}
				nodetest.Within(t, waitLimit, "the member's decision", func() (bool, string) {
					_, err := os.Stat(filepath.Join(out.dir, ".copy", "first"))
					return err != nil, site.tail()
				})
				site.awaitMatch("spools", "bucket-relay confirm")
			})
		})
	}
}

// releasedDamage configures the node in the archive of 0.10.0 that has found its file "rotten" damaged, because the
// content had changed and the times had not. The inbox has the good version.
func (w *world) releasedDamage(source string) (sender, receiver *node) {
	out := w.outbox("damaged", "intact", fmt.Sprintf("copy: %q", source))
	return w.node("damaged", out), w.node("intact", w.inbox("intact", "intact", "on_conflict: replace"))
}

func TestReleasedDamagedOriginalIsNotSent(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	w := newWorld(t)
	unpackReleased(t, "0.10.0", w.dir)
	source := w.mkdir("copied-damaged")
	mustRunScript(t, source, "touch -d 2020-01-01T00:00Z rotten") // the archive has no times
	sender, receiver := w.releasedDamage(source)
	startAll(receiver, sender)
	sender.awaitMatch("wait --repair", "rotten", "damaged")
	if got := mustRead(t, filepath.Join(receiver.inboxes[0].dir, "rotten")); got != "rotten" {
		t.Errorf("the inbox has %q, want the good version", got)
	}
}
