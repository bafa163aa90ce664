package systemtest

import (
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The tests in this file combine the current version with the releases that have workers.

// The donor hangs in the first job, so all others move to the taker. The first job follows when the donor is lost.
func TestReleasedPoolMovesFilesBetweenVersions(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	for name, released := range map[string][]string{
		"sender":  {"origin"},
		"workers": {"donor", "donor's each", "taker", "taker's each"},
		"donor":   {"donor", "donor's each"},
		"taker":   {"taker", "taker's each"},
		"each":    {"donor's each", "taker's each"},
	} {
		t.Run(name, func(t *testing.T) {
			forEachReleaseSince(t, ninthRelease, func(t *testing.T, rel release) {
				checkMixedPool(t, func(m *machine) *machine {
					if slices.Contains(released, m.name) {
						m.bin = rel.binary(t)
					}
					if slices.Contains(released, m.name+"'s each") {
						m.eachBin = rel.binary(t)
					}
					return m
				})
			})
		})
	}
}

func checkMixedPool(t *testing.T, withVersion func(*machine) *machine) {
	c, origin := newPoolChain(t, "never")
	donor := withVersion(c.addToPool("donor", asWorker))
	c.bootNodes(donor, withVersion(origin))
	donor.startHangingConsumer(0)
	hanging := c.produce(1)
	donor.awaitRuns(hanging)
	waiting := c.produce(19)
	origin.awaitReceipts(waiting)
	origin.stop()

	taker := withVersion(c.addToPool("taker", asWorker))
	c.boot(taker)
	c.bootNodes(origin)
	taker.awaitRuns(waiting)
	origin.out.awaitClaimed(len(hanging))
	donor.in.checkStage()
	for _, run := range c.runs() {
		if run.flagged {
			t.Errorf("file %d ran on %s", run.file(), run)
		}
	}

	origin.stop()
	donor.destroy()
	c.cluster("work").options = []string{"mode: one", "failover_after: 1s"}
	c.bootNodes(origin)
	taker.awaitRuns(hanging)
	c.check()
	c.checkNoRepeat(waiting)
}

// The record of a first id depends on the file's inode, so an archive cannot hold it.
func TestReleasedQueueMoveKeepsTheFileID(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachReleaseSince(t, ninthRelease, func(t *testing.T, rel release) {
		c, origin := newPoolChain(t, "never")
		first := c.addToPool("first", asWorker)
		origin.bin, first.bin = rel.binary(t), rel.binary(t)
		c.bootNodes(first, origin)
		origin.awaitReceipts(c.produce(1))
		origin.stop()
		second := c.addToPool("second", asWorker)
		c.bootNodes(origin)
		origin.awaitMatch("spools", "1 delivered and not processed")
		origin.pauseOutbox()
		origin.command("queue", "move", "work@first", "--to", "second")
		origin.stop()
		first.stop()

		origin.bin = ""
		c.bootNodes(second, origin)
		origin.command("resume", "outbox", "origin")
		second.awaitUnread()
		if got, want := second.fileID(0), first.fileID(0); got != want || want == "" {
			t.Errorf("the file has the id %q, want %q", got, want)
		}
	})
}

// fileID returns the id of an unread file.
func (m *machine) fileID(file int) spool.FileID {
	m.w.t.Helper()
	tag := make([]byte, 4096)
	n, err := unix.Getxattr(filepath.Join(m.in.dir, chainFileName(file)), releasedTagName, tag)
	if err != nil {
		m.w.t.Fatal(err)
	}
	return spool.FileIDOf(string(tag[:n]))
}
