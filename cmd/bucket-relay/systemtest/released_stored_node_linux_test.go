package systemtest

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This file has the parts of an archive that are about a node's data directory: the record of an outbox, a restore
// from a backup, and a change of identity.

var archivedNodeTexts = map[string][]string{
	"data-selective/outboxes.json": {`"cluster"`, `"match"`, `"exclude"`, `"final_names"`, `"done_files"`},
	"data-restored/restore.json":   {`"version":1`, `"started"`},
	"data-hub/sites.json":          {`"runs"`, `"account"`},
}

var archivedClone = map[string]int{
	"data-clone/reset.json":             1,
	"data-clone/inherited.json":         1,
	"data-clone/previous/*/node.json":   1,
	"in-clone/.relay/node-name":         1,
	"in-clone/.relay/previous-ledger.*": 1,
	"out-clone/.relay/queues/*/*.old-*": 5,
}

// mustRunRelease runs a command of the release that does not need a running node, and returns its standard output.
func (w *world) mustRunRelease(args ...string) string {
	w.t.Helper()
	out, _ := runUntilCommitted(w.t, func() *exec.Cmd { return exec.CommandContext(w.t.Context(), previousBinary(w.t), args...) })
	return out
}

func makeReleasedSelection(w *world) {
	n := w.node("selective", w.outbox("selective", "selected",
		"match: ['*.csv', '*.db']", "exclude: ['draft-*']", `final_names: '^Thumbs\.db$'`, "ready: done-file"))
	rules := filepath.Join(w.dir, "excludes") // not archived
	w.writeFile(rules, "- secret*\n")
	n.outboxes[0].options = append(n.outboxes[0].options, fmt.Sprintf("exclude_from: %q", rules))
	w.inbox("selected", "selected")
	n.bin = previousBinary(w.t)
	n.startReady()
	n.stop()
}

// The outbox has left the configuration, so only the release's record says which of its files are unsent.
func TestReleasedRecordSelectsTheFilesOfAClosedOutbox(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.8.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackReleased(t, rel, w.dir)
		n, closed := w.node("selective", w.inbox("selected", "selected")), w.mkdir("out-selective")
		w.forgetMounts(filepath.Join(n.dataDir(), "outboxes.json"))
		unsent := []string{"a.csv", "Thumbs.db"}
		leftOut := []string{"a.csv.done", "draft-1.csv", "other.txt", "b.csv.part"} // without done-files, the last would wait
		if !rel.isBefore("0.9.0") {
			leftOut = append(leftOut, "secret.csv")
		}
		w.writeEntries(closed, append(unsent, leftOut...)...)
		n.startReady()
		n.awaitQueued(closed+" (closed)", len(unsent))
	})
}

// forgetMounts removes the file system of the archive's machine from the records of outboxes. On another machine, a
// closed outbox would look as if a mount covered it.
func (w *world) forgetMounts(path string) {
	w.t.Helper()
	var index struct {
		Version  int                       `json:"version"`
		Outboxes map[string]map[string]any `json:"outboxes"`
	}
	if err := json.Unmarshal([]byte(mustRead(w.t, path)), &index); err != nil {
		w.t.Fatal(err)
	}
	for _, record := range index.Outboxes {
		delete(record, "mount")
		delete(record, "origin")
	}
	text, err := json.Marshal(index)
	if err != nil {
		w.t.Fatal(err)
	}
	w.writeFile(path, string(text))
}

// releasedRestore configures the member in the archive that was restored from a backup. It was stopped while it held
// its files for the sites that the backup may lack.
func (w *world) releasedRestore() *node {
	n := w.member("restored", w.outbox("restored", "held"), w.netInbox("restored", "held"))
	withKey(filepath.Join(w.mkdir(releasedHubDir), "restored.key"), n)
	return n
}

func makeReleasedRestore(w *world) {
	n, backup := w.releasedRestore(), filepath.Join(w.dir, "restored.tar.gz")
	w.networkKey(filepath.Join(releasedHubDir, "restored.key"))
	n.bin = previousBinary(w.t)
	n.startReady()
	n.awaitOutput([]string{"collectors"}, "held on restored")
	runUntilCommitted(w.t, func() *exec.Cmd {
		save := n.cliCommand("backup", "save", backup, "--config", n.writeConfig())
		save.Path = n.bin
		return save
	})
	n.kill()
	n.wipe()
	w.mustRunRelease("backup", "restore", backup, "--force")
	w.store(n.outboxes[0], storedNames("old-")...)
	n.startReady()
	n.awaitMatch("spools", "held after the restore")
	n.stop()
}

func TestReleasedRestoreKeepsHoldingFiles(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.8.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		n := w.releasedRestore()
		unpackReleased(t, rel, w.dir)
		n.startReady()
		// The hold ends by itself, so a busy machine could miss it in the status.
		nodetest.Within(t, waitLimit, "the hold", func() (bool, string) {
			return strings.Contains(n.output(), "holding files of mode all"), n.tail()
		})
		_, _ = n.cli("resume", "outbox", "restored") // has nothing to do if the hold has ended
		n.outboxes[0].awaitEmpty(waitLimit)
		readInboxOf(t, n.inboxes[0].dir, identifyStored, nil).checkIDs(storedNames("old-")...)
	})
}

// releasedClone is the machine in the archive that has had two identities, and on which `join` has requested a third.
// It has queued files for a hub that is not archived.
type releasedClone struct {
	*world
	hub *node
	out *outbox
	in  *inbox
}

func newReleasedClone(w *world) releasedClone {
	c := releasedClone{world: w, out: w.outbox("clone", "from-clone"), in: w.netInbox("clone", "to-clone")}
	c.in.id = "" // each identity derives its own
	c.hub = w.member("clone-hub", w.outbox("clone-hub", "to-clone"), w.netInbox("clone-hub", "from-clone"))
	withKey(w.networkKey("clone-key"), c.hub)
	return c
}

func cloneRights(name string) []string {
	return []string{name, "--send", "from-clone", "--collect", "to-clone"}
}

// startAs starts the machine as a site, and waits until both ends know the other's inbox.
func (c releasedClone) startAs(name, token string) *node {
	c.t.Helper()
	site := c.site(name, token, []*node{c.hub}, c.out, c.in)
	site.bin = c.hub.bin
	site.startReady()
	site.awaitCollector("clone-hub")
	c.hub.awaitOutput([]string{"collectors"}, "to-clone on "+name)
	return site
}

// joinAs requests a new identity for a site that has stopped, and returns the new token. It moves the data directory
// to the place that the harness uses for the new name.
func (c releasedClone) joinAs(site *node, name, invitation string) (token string) {
	me, err := user.Current()
	if err != nil {
		c.t.Fatal(err)
	}
	dir, dataDir := c.mkdir("join-"+name), filepath.Join(c.dir, "data-"+name)
	mustRename(c.t, site.dataDir(), dataDir)
	c.writeFile(filepath.Join(dir, "invitation"), invitation)
	c.mustRunRelease("join", filepath.Join(dir, "invitation"), "--new-identity", "--offline", "--yes", "--user", me.Username,
		"--config", filepath.Join(dir, "relay.yaml"), "--dir", dir, "--data-dir", dataDir, "--http", "127.0.0.1:0",
		"--send", "from-clone="+c.out.dir, "--collect", "to-clone="+c.in.dir)
	return filepath.Join(dir, "token")
}

func makeReleasedClone(w *world) {
	c := newReleasedClone(w)
	c.hub.bin = previousBinary(w.t)
	c.hub.startReady()
	invite := func(name string) string {
		invitation, _ := c.hub.mustChange(append([]string{"invite"}, cloneRights(name)...)...)
		return invitation
	}
	site := c.startAs("image", c.hub.invitedToken(cloneRights("image")...))
	site.stop()
	site = c.startAs("interim", c.joinAs(site, "interim", invite("interim")))
	invitation := invite("clone")
	c.hub.stop()
	w.store(c.out, storedNames("old-")...)
	c.out.awaitClaimed(5)
	site.stop()
	c.joinAs(site, "clone", invitation)
	mustRunScript(w.t, w.dir, "rm -r in-clone-hub out-clone-hub")
}

// The current version carries out the release's request. It sets the previous node aside, gives the directories new ids,
// and sends the queued files.
func TestReleasedRequestForANewIdentityIsApplied(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.8.0", func(t *testing.T, rel release) {
		c := newReleasedClone(newWorld(t))
		unpackReleased(t, rel, c.dir)
		inherited := map[string]string{}
		for _, path := range []string{"out-clone/.relay/spool-id", "in-clone/.relay/ledger-id", "data-clone/node.json"} {
			inherited[path] = mustRead(t, filepath.Join(c.dir, path))
		}
		c.hub.startReady()
		site := c.startAs("clone", c.hub.invitedToken(cloneRights("clone")...))
		c.out.awaitEmpty(waitLimit)
		readInboxOf(t, c.hub.inboxes[0].dir, identifyStored, nil).checkIDs(storedNames("old-")...)
		c.hub.outboxes[0].put("new")
		c.in.awaitFile("new")
		for path, previous := range inherited {
			if mustRead(t, filepath.Join(c.dir, path)) == previous {
				t.Errorf("%s still belongs to the previous node", path)
			}
		}
		if found, err := filepath.Glob(filepath.Join(site.dataDir(), "previous", "*", "node.json")); len(found) != 2 {
			t.Errorf("the previous nodes are %q, %v; want two", found, err)
		}
	})
}
