package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This file has the parts of an archive in which an inbox has not stored a file: conflicts, an unwritable directory
// and a pause.

var archivedConflictTexts = map[string][]string{
	"out-loser/.relay/conflicts":    {`"winner":"north"`},
	"out-repairer/.relay/conflicts": {`"wins":true`, `"ended":true`},
	"data-south/history/*":          {`"winner":"north"`},
	releasedTagsFile:                {`\n!`},
	"out-blocked/.relay/dead/*/*":   {`"unwritable"`, `"obstacle"`},
	"data-guarded/pauses.json":      {`"inbox"`},
}

// copiedOutbox adds an outbox that copies a directory of the archive, and returns that directory too.
func (w *world) copiedOutbox(name, cluster string, options ...string) (_ *outbox, source string) {
	source = w.mkdir("copied-" + name)
	return w.outbox(name, cluster, append(options, fmt.Sprintf("copy: %q", source))...), source
}

// forEachWorldSince runs a test for the given release and each later one, in a world with the unpacked archive.
func forEachWorldSince(t *testing.T, introduced release, test func(*testing.T, *world)) {
	forEachReleaseSince(t, introduced, func(t *testing.T, rel release) {
		w := newWorld(t)
		unpackReleased(t, rel, w.dir)
		test(t, w)
	})
}

// renewTimes replaces the times in a JSON file with the present, so that a test takes the same path on every date.
func (w *world) renewTimes(path string) {
	now := fmt.Sprintf("%q", time.Now().Format(time.RFC3339))
	w.writeFile(path, regexp.MustCompile(`"20\d\d-\d\d-\d\dT[^"]+"`).ReplaceAllString(mustRead(w.t, path), now))
}

// releasedConflict is the inbox in the archive that has kept the versions of the node north. Four older files have lost:
//
//	lost       is left out by the node south
//	repaired   has since won through a repair
//	requested  is queued in a paused outbox, with a request to win
//	repeated   is queued at the node west, which has no record of the loss
type releasedConflict struct {
	contested, south, west *node
	loser, repairer        string // the copied directories of south
}

func newReleasedConflict(w *world) releasedConflict {
	loser, loserDir := w.copiedOutbox("loser", "contested")
	repairer, repairerDir := w.copiedOutbox("repairer", "contested")
	return releasedConflict{
		contested: w.node("contested", w.inbox("contested", "contested", "on_conflict: replace")),
		south:     w.node("south", loser, repairer),
		west:      w.node("west", w.outbox("west", "contested")),
		loser:     loserDir,
		repairer:  repairerDir,
	}
}

// putOld moves a file from the year 2020 into a directory. Its content is its name.
func (w *world) putOld(dir, name string) {
	mustRunScript(w.t, w.dir, fmt.Sprintf("printf %s >draft; touch -d 2020-01-01 draft; mv draft %s/%[1]s", name, filepath.Base(dir)))
}

func makeReleasedConflict(w *world) {
	c, north := newReleasedConflict(w), w.node("north", w.outbox("north", "contested"))
	for _, n := range []*node{c.contested, c.south, north} {
		n.bin = previousBinary(w.t)
		n.startReady()
	}
	w.store(north.outboxes[0], "lost", "repaired", "requested", "repeated")
	north.command("wait")
	north.stop()

	w.putOld(c.loser, "lost")
	w.putOld(c.repairer, "repaired")
	repair := []string{"wait", c.repairer, "--repair", "--addr", c.south.admin}
	w.mustRunRelease(repair...)
	w.putOld(c.repairer, "requested")
	c.south.command("wait")
	c.south.command("pause", "outbox", "repairer")
	waiting := startProcess(w.t, filepath.Join(w.dir, "repair.log"), c.south.bin, nil, repair...)
	c.south.outboxes[1].awaitClaimed(1)
	c.south.stop()
	waiting.awaitEnd(waitLimit)

	w.putOld(c.west.outboxes[0].dir, "repeated")
	c.west.bin = os.Getenv("BUCKET_RELAY_RELEASED_CRASHING")
	c.west.start("BUCKET_RELAY_CRASH=U4.before-remove")
	c.west.awaitEnd(waitLimit)
	mustRunScript(w.t, w.dir, "rm -f out-west/.relay/conflicts") // as if the response had been lost
	c.contested.stop()
}

func TestReleasedLossIsReportedUntilItsRepair(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.9.0", func(t *testing.T, w *world) {
		c := newReleasedConflict(w)
		w.restoreTags()
		startAll(c.contested, c.south)
		if out, err := c.south.cli("wait", c.loser, "--strict"); err == nil || !strings.Contains(out, "version of north") {
			t.Errorf("got %v, want the conflict:\n%s", err, out)
		}
		c.south.awaitMatch("trace lost --json", `"winner": ?"north"`)
		c.south.command("wait", c.loser, "--repair")
		c.contested.inboxes[0].awaitFile("lost")
		c.south.command("wait", c.loser, "--strict")
	})
}

func TestReleasedRequestToWinIsSent(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.9.0", func(t *testing.T, w *world) {
		c := newReleasedConflict(w)
		w.restoreTags()
		w.renewTimes(filepath.Join(c.south.outboxes[1].dir, ".relay", "conflicts"))   // a request expires after a day
		mustRunScript(t, w.dir, "touch -d 2020-01-01 out-repairer/.relay/queues/*/*") // the archive has no times
		startAll(c.contested, c.south)
		c.south.command("resume", "outbox", "repairer")
		c.south.command("wait", c.repairer, "--strict")
		c.contested.inboxes[0].awaitFile("requested")
	})
}

// The inbox is emptied, so only the release's ledger knows the winner.
func TestReleasedLedgerRepeatsTheWinner(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.9.0", func(t *testing.T, w *world) {
		c := newReleasedConflict(w)
		mustRunScript(t, w.dir, "rm in-contested/*")
		startAll(c.contested, c.west)
		c.west.awaitMatch("trace repeated --json", `"winner": ?"north"`)
	})
}

// releasedObstacle is the inbox in the archive that could not write to its directory "locked", and was then paused. The
// sender has dead letters for that directory, and has queued a file with a deep path.
type releasedObstacle struct {
	blocked, guarded *node
	source, deep     string
	dead             []string
}

func newReleasedObstacle(w *world) releasedObstacle {
	out, source := w.copiedOutbox("blocked", "guarded", "tree: true")
	return releasedObstacle{
		blocked: w.node("blocked", out),
		guarded: w.node("guarded", w.inbox("guarded", "guarded", "tree: true")),
		source:  source,
		deep:    strings.Repeat("d/", 64) + "deep",
		dead:    []string{"locked/a", "locked/b", "locked/sub/c"},
	}
}

func makeReleasedObstacle(w *world) {
	o := newReleasedObstacle(w)
	o.blocked.bin, o.guarded.bin = previousBinary(w.t), previousBinary(w.t)
	if os.Geteuid() == 0 {
		o.guarded.wrap = []string{"setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"}
	}
	mustRunScript(w.t, w.dir, "mkdir -m 500 in-guarded/locked")
	startAll(o.guarded, o.blocked)
	o.blocked.command("wait")                                        // ends the set-up
	w.writeEntries(w.mkdir("draft-tree"), append(o.dead, o.deep)...) // the node must not see empty directories
	mustRunScript(w.t, w.dir, "mv draft-tree/locked copied-blocked")
	o.blocked.awaitOutput([]string{"dead", "ls"}, o.dead...)
	o.guarded.command("pause", "collector", "guarded", "--why", "new disk")
	mustRunScript(w.t, w.dir, "mv draft-tree/d copied-blocked")
	o.blocked.outboxes[0].awaitClaimed(1)
	o.blocked.stop()
	o.guarded.stop()
}

// Unpacking has made the directory writable.
func TestReleasedUnwritableDeadLettersArriveAfterThePause(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachWorldSince(t, "0.9.0", func(t *testing.T, w *world) {
		o := newReleasedObstacle(w)
		mustRunScript(t, o.source, "rm -r d") // the deep file can arrive only from the release's queue
		startAll(o.guarded, o.blocked)
		o.blocked.awaitMatch("dead ls", "locked/", "unwritable")
		o.blocked.awaitMatch("spools --json", "new disk")
		o.blocked.command("dead", "retry", "--all", "--code", "unwritable")
		o.guarded.command("resume", "collector", "guarded")
		w.awaitEntries(o.guarded.inboxes[0], append(o.dead, o.deep)...)
		o.blocked.command("wait")
		awaitDead(t, o.blocked, 0)
	})
}
