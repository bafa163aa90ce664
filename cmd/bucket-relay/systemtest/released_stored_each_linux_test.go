package systemtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

const (
	// releasedTagsFile holds the extended attributes of the files in the archive, by path.
	releasedTagsFile = "tags.json"
	releasedTagName  = "user.bucket-relay.hops"
)

var archivedChain = map[string]int{
	"out-origin/.relay/queues/*/*":          7, // retained
	"out-origin/.relay/digests/*":           1,
	"in-middle/unread":                      1,
	"in-middle/.relay/each/try/1/*/running": 1,
	"in-middle/.relay/each/try/1/.sum.*":    1,
	"in-middle/.relay/each/try/1/.tag.*":    1,
	"in-middle/.relay/each/later/*/later":   1,
	"in-middle/.relay/each/dead/*-why.*":    2,
	"in-middle/.relay/each/notes/*":         4,
	"out-middle/.each/*/*.part":             1,
	"out-middle/.each/*/*.sent":             1,
	"out-middle/.relay/queues/*/*.passed":   1,
}

// releasedCommand is the command that the release's each has run. It leaves each file in another state.
const releasedCommand = `echo "$RELAY_NAME" >>"$1"
case $RELAY_NAME in
processed) ;;
passed) cat "$2" ;;
dead) exit 65 ;;
changed) echo edited >>"$2"; exit 1 ;;
later) exit 75 ;;
running) echo partial; exec sleep 10 ;;
esac`

// releasedChain is the chain in the archive. The origin retains all files, and has been off since their delivery. The
// middle node's consumer was killed, and the last node has never run.
type releasedChain struct {
	*world
	origin, middle, end *node
	runLog              string
}

func newReleasedChain(w *world) *releasedChain {
	c := &releasedChain{world: w, runLog: filepath.Join(w.dir, "runs")}
	c.origin = w.node("origin", w.outbox("origin", "middle"))
	c.middle = w.node("middle", w.inbox("middle", "middle", acknowledgeProcessed), w.outbox("middle", "end"))
	c.end = w.node("end", w.inbox("end", "end"))
	w.writeFile(c.runLog, "")
	return c
}

// startEach starts the middle node's consumer. The script's arguments are the run log and the file.
func (c *releasedChain) startEach(bin, script string) *process {
	return startProcess(c.t, filepath.Join(c.dir, "each.log"), bin, nil,
		"each", c.middle.inboxes[0].dir, "--out", c.middle.outboxes[0].dir, "--", "sh", "-c", script, "sh", c.runLog, "{}")
}

// awaitRuns waits until the run log has exactly the given lines, in any order.
func (c *releasedChain) awaitRuns(want ...string) {
	c.t.Helper()
	slices.Sort(want)
	nodetest.Within(c.t, waitLimit, fmt.Sprint("the runs ", want), func() (bool, string) {
		got := slices.Sorted(strings.FieldsSeq(mustRead(c.t, c.runLog)))
		return slices.Equal(got, want), fmt.Sprint(got)
	})
}

func makeReleasedChain(w *world) {
	c := newReleasedChain(w)
	bin := previousBinary(w.t)
	c.origin.bin, c.middle.bin = bin, bin
	startAll(c.middle, c.origin)
	names := []string{"processed", "passed", "dead", "changed", "later", "running", "unread"}
	for i, name := range names { // one at a time, so that each runs them in this order
		w.store(c.origin.outboxes[0], name)
		c.origin.awaitMatch("spools", fmt.Sprint(i+1, " (delivered and not processed|retained)"))
	}
	c.origin.stop()
	each := c.startEach(bin, releasedCommand)
	c.awaitRuns(names[:len(names)-1]...)
	c.middle.outboxes[0].awaitClaimed(1)
	each.kill()
	c.middle.stop()
}

func (w *world) saveTags(dirs ...string) {
	tags := map[string]string{}
	buf := make([]byte, 4096)
	for _, dir := range dirs {
		for _, name := range listFiles(w.t, w.mkdir(dir)) {
			n, err := unix.Lgetxattr(filepath.Join(w.dir, dir, name), releasedTagName, buf)
			if errors.Is(err, unix.ENODATA) {
				continue
			}
			if err != nil {
				w.t.Fatal(err)
			}
			tags[filepath.Join(dir, name)] = string(buf[:n])
		}
	}
	text, err := json.Marshal(tags)
	if err != nil {
		w.t.Fatal(err)
	}
	w.writeFile(filepath.Join(w.dir, releasedTagsFile), string(text))
}

func (w *world) restoreTags() {
	var tags map[string]string
	if err := json.Unmarshal([]byte(mustRead(w.t, filepath.Join(w.dir, releasedTagsFile))), &tags); err != nil {
		w.t.Fatal(err)
	}
	for name, tag := range tags {
		if err := unix.Setxattr(filepath.Join(w.dir, name), releasedTagName, []byte(tag), 0); err != nil {
			w.t.Fatal(err)
		}
	}
}

// The current version runs the command once for each unfinished file, and never for a finished file. The origin retains
// a file until its output has left the middle node.
func TestReleasedChainIsContinued(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.7.0", func(t *testing.T, rel release) {
		c := newReleasedChain(newWorld(t))
		unpackReleased(t, rel, c.dir)
		c.restoreTags()
		retained := c.origin.outboxes[0]
		startAll(c.middle, c.origin)
		c.startEach(relayBinary(t), `echo "$RELAY_NAME:$RELAY_ATTEMPT" >>"$1"; cat "$2"`)
		c.awaitRuns("changed:2", "later:1", "running:2", "unread:1") // the origin refills the changed file
		c.origin.awaitMatch("spools", `6 retained.* 1 failed`)
		retained.awaitClaimed(6)

		c.end.startReady()
		awaitDead(t, c.middle, 1)
		retry(t, c.middle, "dead")
		retained.awaitEmpty(waitLimit)
		c.awaitRuns("changed:2", "later:1", "running:2", "unread:1", "dead:1")
		readInboxOf(t, c.end.inboxes[0].dir, identifyStored, nil).checkIDs("passed", "dead", "changed", "later", "running", "unread")
		if dead := retained.dead(); len(dead) > 0 {
			t.Errorf("the origin has dead letters: %q", dead)
		}
	})
}
