//go:build root && linux

package systemtest

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// beginCopying starts the nodes with a copied directory, in which the producer then writes. owner crashes at a point.
func (r *powerCutRun) beginCopying(dir string, owner *node, point string) (copied string) {
	copied = r.mkdir(dir)
	r.out.options = append(r.out.options, fmt.Sprintf("copy: %q", copied))
	r.owner = owner
	r.crashEnv = "BUCKET_RELAY_CRASH=" + point
	owner.bin = crashBinary(r.t)
	r.begin()
	r.producer.outbox = copied
	return copied
}

// awaitCrash waits until the owner has reached its crash point.
func (r *powerCutRun) awaitCrash() {
	r.t.Helper()
	nodetest.Within(r.t, waitLimit, "the crash point", func() (bool, string) {
		return !r.owner.running() && strings.Contains(r.owner.output(), "crash point "), r.owner.tail()
	})
}

// cutAtCrash cuts the power of a disk at the owner's crash point, and then starts the owner again.
func (r *powerCutRun) cutAtCrash(d *disk) {
	r.t.Helper()
	r.awaitCrash()
	d.cut()
	d.repower()
	r.owner.restart()
	r.owner.awaitReady()
}

// The copied directory is on the disk that loses its power, so it is also unmounted and mounted again.
func TestPowerCutWhileCopying(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for _, point := range []string{"P1.listed", "P2.staged", "P3.recorded", "U0.claim-renamed", "P4.queued", "U6.removed"} {
		t.Run(point, func(t *testing.T) {
			busySlots.parallel(t)
			r := newPowerCutRun(t, "disk", "safe")
			d := r.disk("disk")
			r.beginCopying("disk/copied", r.up, point+":2")
			for wave := 0; wave < maxWaves && r.up.running(); wave++ {
				r.produce(40, -1)
				nodetest.Within(t, waitLimit, "the end of the wave", func() (bool, string) {
					return !r.up.running() || len(inboxNames(t, r.in)) >= len(r.producer.names()), r.up.tail()
				})
			}
			r.cutAtCrash(d)
			r.produce(3, -1)
			r.awaitAll()
			r.checkOnce()
		})
	}
}

// A file above 32 MiB is sent from its original. The power fails on the sender's disk, which has the original and the
// queue. At U4.before-remove, the inbox has published a file that has no private copy, unless the machine is very busy.
func TestPowerCutWhileSendingAnOriginal(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for _, point := range []string{"P3.recorded", "P4.queued", "U4.before-remove", "U6.removed"} {
		t.Run(point, func(t *testing.T) {
			busySlots.parallel(t)
			r := newPowerCutRun(t, "disk", "safe")
			d := r.disk("disk")
			r.beginCopying("disk/copied", r.up, point)
			r.produce(1, lentSize)
			r.cutAtCrash(d)
			r.awaitAll()
			r.checkOnce()
		})
	}
}

// The second power cut shows that the receipts were true.
func TestPowerCutWhileCopyingATree(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for _, point := range []string{"P3.recorded", "P4.queued", "S5.prepared", "S6.published", "S8.answered"} {
		t.Run(point, func(t *testing.T) {
			busySlots.parallel(t)
			r := newPowerCutRun(t, "up", "down", "tree: true")
			owner := r.up
			if strings.HasPrefix(point, "S") {
				owner = r.down
			}
			d := r.disk(owner.name)
			r.in.options = append(r.in.options, "tree: true")
			copied := r.beginCopying("copied", owner, point+":2")
			for wave := 0; wave < maxWaves && r.owner.running(); wave++ {
				mustRunScript(t, copied, fmt.Sprintf("for d in $(seq -f .%d-%%g 10); do mkdir -p $d/empty; echo $d > $d/run; chmod +x $d/run; done", wave))
				nodetest.Within(t, waitLimit, "the end of the wave", func() (bool, string) {
					return !r.owner.running() || len(inboxNames(t, r.in)) > 10*wave, r.up.tail()
				})
			}
			r.cutAtCrash(d)
			r.up.command("wait", "--strict")
			r.owner.kill()
			d.cut()
			d.repower()
			checkSameTree(t, copied, r.in.dir)
		})
	}
}

// The node crashes as soon as the file is queued, so the test sees how it was staged.
func TestLargeFileIsLentUnlessItsCopyIsAReflink(t *testing.T) {
	needRoot(t)
	t.Parallel()
	for option, want := range map[string]fs.FileMode{"reflink=1": 0, "reflink=0": fs.ModeSymlink} {
		t.Run(option, func(t *testing.T) {
			r := newPowerCutRun(t, "disk", "safe")
			d := &disk{t: t, image: filepath.Join(t.TempDir(), "image"), dir: r.mkdir("disk")}
			d.run("mkfs.xfs", "-q", "-m", option, "-d", "file,size=320m,name="+d.image)
			d.run("mount", "-o", "loop", d.image, d.dir)
			t.Cleanup(func() { unmount(t, d.dir) })
			free := func() int64 {
				var st unix.Statfs_t
				if err := unix.Statfs(d.dir, &st); err != nil {
					t.Fatal(err)
				}
				return int64(st.Bfree) * int64(st.Bsize)
			}
			r.beginCopying("disk/copied", r.up, "P4.queued")
			before := free()
			r.produce(1, lentSize)
			r.awaitCrash()
			if got := r.out.claimedTypes(); !slices.Equal(got, []fs.FileMode{want}) {
				t.Errorf("the queue has entries of the types %v, want one of %v", got, want)
			}
			if used := before - free(); used > lentSize*3/2 {
				t.Errorf("the file and its entry take %d bytes", used)
			}
			r.up.restart()
			r.awaitAll()
		})
	}
}
