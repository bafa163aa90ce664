//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The inbox has "acknowledge: processed", and neither the producer nor the consumer syncs. The power is cut
// just after the sender has released some files, and then just after new files have entered the outbox.
// Finally the inbox is lost, so that the retained copies are the only ones.
func TestPowerCutUntilProcessed(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for name, cut := range map[string]struct{ sender, collector bool }{
		"sender":    {sender: true},
		"collector": {collector: true},
		"both":      {sender: true, collector: true},
	} {
		t.Run(name, func(t *testing.T) {
			busySlots.parallel(t)
			r := newPowerCutRun(t, "sender", "collector")
			r.in.options = append(r.in.options, acknowledgeProcessed)
			outDisk, inDisk := r.disk("sender"), r.disk("collector")
			r.begin()
			var unread []string
			for _, isFlowing := range []bool{false, true} {
				unread = append(unread, r.dropUnsynced(12)...)
				r.awaitRetained(unread)
				inDisk.sync() // a later write of the collector could make the removals durable by accident
				r.consume(unread[:6])
				unread = unread[6:]
				r.awaitRetained(unread)

				if isFlowing {
					unread = append(unread, r.dropUnsynced(6)...)
				}
				if isFlowing && cut.sender { // a file is safe from the sender's power cut only when it is retained
					r.awaitRetained(unread)
				}
				if cut.collector {
					inDisk.cut()
					r.down.kill()
					inDisk.repower()
				}
				if cut.sender {
					outDisk.commitJournal()
					outDisk.cut()
					r.up.kill()
					outDisk.repower()
				}
				r.restartStopped()
				r.awaitRetained(unread)
				r.checkInbox("after the power cut", unread, false)
			}

			r.down.kill()
			r.emptyDir(r.in.dir)
			r.restartStopped()
			r.awaitRetained(unread)
			r.checkInbox("after the refill", unread, true)
			r.consume(unread)
			r.out.awaitEmpty(waitLimit)
			r.checkInbox("at the end", nil, false)
			if dead := r.out.dead(); len(dead) > 0 {
				t.Errorf("dead/ is not empty: %q", dead)
			}
		})
	}
}

// dropUnsynced renames n files into the outbox without a sync, and returns their names. The last file
// is too large for the sender to keep it in memory.
func (r *powerCutRun) dropUnsynced(n int) (names []string) {
	r.t.Helper()
	for _, size := range append(slices.Repeat([]int{1000}, n-1), 3<<20) {
		name, body := r.producer.samples.nextOf(size)
		tmp := filepath.Join(r.producer.tmp, name)
		if err := os.WriteFile(tmp, body, 0o600); err != nil {
			r.t.Fatal(err)
		}
		if err := os.Rename(tmp, filepath.Join(r.out.dir, name)); err != nil {
			r.t.Fatal(err)
		}
		names = append(names, name)
	}
	return names
}

// consume removes files from the inbox without a sync.
func (r *powerCutRun) consume(names []string) {
	r.t.Helper()
	for _, name := range names {
		if err := os.Remove(filepath.Join(r.in.dir, name)); err != nil {
			r.t.Fatal(err)
		}
	}
}

// awaitRetained waits until the files are in the inbox, and the sender retains them and holds no others.
func (r *powerCutRun) awaitRetained(names []string) {
	r.t.Helper()
	nodetest.Within(r.t, waitLimit, fmt.Sprintf("%d files to be retained", len(names)), func() (bool, string) {
		missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			_, err := os.Lstat(filepath.Join(r.in.dir, name))
			return err == nil
		})
		var response struct {
			Spools []struct{ Retained httpapi.Retained }
		}
		r.up.spools(&response)
		retained, held := 0, len(r.held())
		for _, s := range response.Spools {
			retained += s.Retained.Files
		}
		return len(missing) == 0 && retained == len(names) && held == len(names),
			fmt.Sprintf("%d retained, %d held, not in the inbox: %q", retained, held, missing)
	})
}

// restartStopped starts the nodes that are not running.
func (r *powerCutRun) restartStopped() {
	r.t.Helper()
	for _, n := range []*node{r.down, r.up} {
		if !n.running() {
			n.restart()
			n.awaitReady()
		}
	}
}

// checkInbox stops the test unless the inbox has exactly the given files, with their content.
func (r *powerCutRun) checkInbox(when string, names []string, isRefill bool) {
	r.t.Helper()
	r.published() // checks the content
	for _, name := range inboxNames(r.t, r.in) {
		switch flagged := isFlagged(r.t, filepath.Join(r.in.dir, name)); {
		case !slices.Contains(names, name):
			r.t.Errorf("%s: %s is in the inbox again; flagged: %t", when, name, flagged)
		case isRefill && !flagged:
			r.t.Errorf("%s: %s is not flagged", when, name)
		}
	}
	if r.t.Failed() {
		r.t.FailNow()
	}
}

// sync makes everything on the disk durable.
func (d *disk) sync() {
	d.t.Helper()
	f, err := os.Open(d.dir)
	if err != nil {
		d.t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if err := unix.Syncfs(int(f.Fd())); err != nil {
		d.t.Fatal(err)
	}
}

// commitJournal syncs an unrelated file, as any program may. That makes the names of other files
// durable, but not their content.
func (d *disk) commitJournal() {
	d.t.Helper()
	f, err := os.CreateTemp(d.dir, "unrelated")
	if err != nil {
		d.t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if err := f.Sync(); err != nil {
		d.t.Fatal(err)
	}
}
