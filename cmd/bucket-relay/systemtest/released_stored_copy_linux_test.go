package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// releasedCopiedDir is the copied directory in the archive.
const releasedCopiedDir = "copied"

var archivedCopy = map[string]int{
	"copied/*":                               41,
	"out-copy/.copy/log":                     1,
	"out-copy/.copy/mount":                   1,
	"out-copy/.copy/stage/*":                 1,
	"out-copy/.relay/queues/copies@behind/*": 16,
	"taken-ahead/*":                          40,
	"data-copier/outboxes.json":              1,
}

// releasedCopy is the node in the archive that copies a directory to two inboxes. The inbox "ahead" has received all
// files except copy-staged, which the node was queueing when it died. The inbox "behind" has been offline, and its
// buffer holds 16 files. The others are its backlog.
type releasedCopy struct {
	copier, ahead, behind *node
	dir                   string
	delivered             []string // to the inbox "ahead"
}

func newReleasedCopy(w *world) *releasedCopy {
	c := &releasedCopy{dir: w.mkdir(releasedCopiedDir)}
	c.copier = w.node("copier", w.outbox("copy", "copies", fmt.Sprintf("copy: %q", c.dir), "copy_buffer: 1MiB"))
	c.ahead = w.node("ahead", w.inbox("ahead", "copies"))
	c.behind = w.node("behind", w.inbox("behind", "copies"))
	for i := range 40 {
		c.delivered = append(c.delivered, fmt.Sprintf("copy-%02d", i))
	}
	return c
}

func (c *releasedCopy) write(names ...string) {
	for _, name := range names {
		c.copier.w.writeFile(filepath.Join(c.dir, name), string(storedBody(name)))
	}
}

func makeReleasedCopy(w *world) {
	c := newReleasedCopy(w)
	c.copier.bin = os.Getenv("BUCKET_RELAY_RELEASED_CRASHING")
	c.ahead.bin = previousBinary(w.t)
	startAll(c.ahead, c.copier)
	c.copier.command("wait") // ends the set-up; files from before it are not staged for an offline inbox
	c.write(c.delivered...)
	in := c.ahead.inboxes[0]
	arrived := readInboxOf(w.t, in.dir, identifyStored, nil)
	arrived.await(waitLimit, len(c.delivered))
	arrived.stop()
	c.copier.outboxes[0].awaitClaimed(16) // each file counts as 64 KiB of the buffer
	c.copier.stop()
	c.write("copy-staged")
	c.copier.start("BUCKET_RELAY_CRASH=P3.recorded")
	c.copier.awaitEnd(waitLimit)
	c.ahead.stop()
	w.consume(in.dir, "taken-ahead")
}

// Each inbox gets the files that it lacks, and no others. Unpacking has changed all times, so the stored digests decide.
func TestReleasedCopyBacklogIsDelivered(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, "0.7.0", func(t *testing.T, rel release) {
		w := newWorld(t)
		c := newReleasedCopy(w)
		unpackReleased(t, rel, w.dir)
		ahead := readInboxesOf(t, []string{c.ahead.inboxes[0].dir, w.mkdir("taken-ahead")}, identifyStored, nil)
		behind := readInboxOf(t, c.behind.inboxes[0].dir, identifyStored, nil)
		startAll(c.ahead, c.behind)
		want := append([]string{"copy-staged"}, c.delivered...)
		for _, name := range []string{"copy-first-start", "copy-second-start"} {
			c.write(name)
			want = append(want, name)
			c.copier.startReady()
			awaitPending(t, []recipient{{reader: ahead, due: want}, {reader: behind, due: want}})
			c.copier.awaitQueued("copy", 0)
			c.copier.stop()
		}
		ahead.checkIDs(want...)
		behind.checkIDs(want...)
		readInboxOf(t, c.dir, identifyStored, nil).checkIDs(want...)
	})
}
