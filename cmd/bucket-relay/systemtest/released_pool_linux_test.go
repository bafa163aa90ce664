package systemtest

import (
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The tests in this file combine the current version with the previous release in a pool.

// The donor hangs in the first job, so all others move to the taker. The first job follows when the donor is lost. A
// current donor keeps all jobs of a released sender until then.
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
			t.Parallel()
			checkMixedPool(t, func(m *machine) *machine {
				if slices.Contains(released, m.name) {
					m.bin = previousBinary(t)
				}
				if slices.Contains(released, m.name+"'s each") {
					m.eachBin = previousBinary(t)
				}
				return m
			})
		})
	}
}

func checkMixedPool(t *testing.T, withVersion func(*machine) *machine) {
	c, origin := newPoolChain(t, "never")
	donor := withVersion(c.addToPool("donor", asWorker))
	if donor.bin == "" { // a released worker has no limit by default
		donor.in.options = append(donor.in.options, "max_unfinished: 100")
	}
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
	if origin.bin == "" {
		taker.awaitRuns(waiting)
		origin.out.awaitClaimed(len(hanging))
	} else {
		taker.awaitRuns(c.produce(1))
		origin.out.awaitClaimed(len(hanging) + len(waiting))
	}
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
	if origin.bin == "" {
		c.checkNoRepeat(waiting)
	}
}

// The record of a first id depends on the file's inode, so an archive cannot hold it.
func TestReleasedQueueMoveKeepsTheFileID(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	c, origin := newPoolChain(t, "never")
	first := c.addToPool("first", asWorker)
	origin.bin, first.bin = previousBinary(t), previousBinary(t)
	c.bootNodes(first, origin)
	origin.awaitReceipts(c.produce(1))
	origin.stop()
	second := c.addToPool("second", asWorker)
	c.bootNodes(origin)
	origin.awaitMatch("spools", "1 (delivered and not processed|retained)")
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

// Both inboxes have unread files when one of them is destroyed and replaced.
func TestReleasedInboxSharesAClusterWithAWorker(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, name := range []string{"worker", "released"} {
		t.Run(name+"-destroyed", func(t *testing.T) {
			t.Parallel()
			c, origin := newPoolChain(t, "1s")
			worker, released := c.addToPool("worker", asWorker), c.addToPool("released", acknowledgeProcessed)
			worker.in.options = append(worker.in.options, "max_unfinished: 100")
			released.bin = previousBinary(t)
			released.eachBin = released.bin
			c.bootNodes(worker, released, origin)
			for min(len(inboxNames(t, worker.in)), len(inboxNames(t, released.in))) < 5 {
				if c.made >= 500 {
					t.Fatalf("the worker has got %d of %d files", len(inboxNames(t, worker.in)), c.made)
				}
				origin.awaitReceipts(c.produce(10))
			}
			lost, other := worker, released
			if name == "released" {
				lost, other = released, worker
			}
			lost.destroy()
			other.startConsumer()
			other.awaitRuns(c.produce(10))
			c.boot(lost)
			c.check()
		})
	}
}

// A worker states the file id of an output, which rules out the compact format for a batch.
func TestReleasedInboxAcceptsTheOutputsOfAWorker(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, _ := newPoolChain(t, "never")
	worker := c.addToPool("worker", asWorker, c.outbox("worker", "end"))
	end := c.add(c.node("end", c.inbox("end", "end")), worker)
	end.bin = previousBinary(t)
	end.eachBin = end.bin
	var singles, batches atomic.Int64
	newFaultProxy(t, end.in, func(f *faultProxy, w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Relay-File-Seed") != "" {
			singles.Add(1)
		}
		if strings.HasPrefix(r.Header.Get("Content-Type"), "multipart/") {
			batches.Add(1)
		}
		f.proxy.ServeHTTP(w, r)
	})
	c.boot(end)
	c.start()
	end.awaitRuns(c.produce(1))
	worker.pauseOutbox()
	worker.awaitRuns(c.produce(40))
	worker.mustRequest(http.MethodPost, "/v1/resume", `{"kind":"outbox","name":"worker"}`)
	c.check()
	if singles.Load() == 0 || batches.Load() == 0 {
		t.Errorf("%d single files with an id and %d multipart batches, want both kinds", singles.Load(), batches.Load())
	}
	if runs := c.runs(); len(runs) != 2*c.made {
		t.Errorf("%d runs for %d files on two machines", len(runs), c.made)
	}
}
