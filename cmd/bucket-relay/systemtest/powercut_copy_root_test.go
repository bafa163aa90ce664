//go:build root && linux

package systemtest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The copied directory is on the disk that loses its power, so it is also unmounted and mounted again.
func TestPowerCutWhileCopying(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for _, point := range []string{"P1.listed", "P2.staged", "P3.recorded", "U0.claim-renamed", "P4.queued", "U6.removed"} {
		t.Run(point, func(t *testing.T) {
			busySlots.parallel(t)
			r := newPowerCutRun(t, "disk", "safe")
			d, copied := r.disk("disk"), r.mkdir("disk/copied")
			r.out.options = append(r.out.options, fmt.Sprintf("copy: %q", copied))
			r.owner, r.up.bin, r.crashEnv = r.up, crashBinary(t), "BUCKET_RELAY_CRASH="+point+":2"
			r.begin()
			r.producer.outbox = copied
			for wave := 0; wave < maxWaves && r.up.running(); wave++ {
				r.produce(40, -1)
				nodetest.Within(t, waitLimit, "the end of the wave", func() (bool, string) {
					return !r.up.running() || len(inboxNames(t, r.in)) >= len(r.producer.names()), r.up.tail()
				})
			}
			if d.cut(); !strings.Contains(r.up.output(), "crash point "+point+" reached") {
				t.Fatalf("the node did not reach %s\n%s", point, r.up.tail())
			}
			d.repower()
			r.up.restart()
			r.up.awaitReady()
			r.produce(3, -1)
			r.awaitAll()
			r.checkOnce()
		})
	}
}

// A file above 32 MiB is sent from its original. The power fails on the sender's disk, which has the original and the
// queue. At U4.before-remove, the inbox has published a file that has no private copy.
func TestPowerCutWhileSendingAnOriginal(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for _, point := range []string{"P3.recorded", "P4.queued", "L1.confirmed", "U4.before-remove", "U6.removed"} {
		t.Run(point, func(t *testing.T) {
			busySlots.parallel(t)
			r := newPowerCutRun(t, "disk", "safe")
			d, copied := r.disk("disk"), r.mkdir("disk/copied")
			r.out.options = append(r.out.options, fmt.Sprintf("copy: %q", copied))
			r.owner, r.up.bin, r.crashEnv = r.up, crashBinary(t), "BUCKET_RELAY_CRASH="+point
			r.begin()
			r.producer.outbox = copied
			for wave := 0; wave < 5 && r.up.running(); wave++ { // on a busy machine, a file may get its copy first
				r.produce(1, 33<<20)
				nodetest.Within(t, waitLimit, "the end of the wave", func() (bool, string) {
					isDelivered := len(inboxNames(t, r.in)) > wave && len(r.out.claimed()) == 0
					return !r.up.running() || isDelivered, r.up.tail()
				})
			}
			nodetest.Within(t, waitLimit, "the crash", func() (bool, string) { return !r.up.running(), r.up.tail() })
			d.cut()
			d.repower()
			r.up.restart()
			r.up.awaitReady()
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
			r.owner = r.up
			if strings.HasPrefix(point, "S") {
				r.owner = r.down
			}
			d, copied := r.disk(r.owner.name), r.mkdir("copied")
			r.out.options = append(r.out.options, fmt.Sprintf("copy: %q", copied))
			r.in.options = append(r.in.options, "tree: true")
			r.owner.bin = crashBinary(t)
			r.crashEnv = "BUCKET_RELAY_CRASH=" + point + ":2"
			r.begin()
			for wave := 0; wave < maxWaves && r.owner.running(); wave++ {
				mustRunScript(t, copied, fmt.Sprintf("for d in $(seq -f .%d-%%g 10); do mkdir -p $d/empty; echo $d > $d/run; chmod +x $d/run; done", wave))
				nodetest.Within(t, waitLimit, "the end of the wave", func() (bool, string) {
					return !r.owner.running() || len(inboxNames(t, r.in)) > 10*wave, r.up.tail()
				})
			}
			if !strings.Contains(r.owner.output(), "crash point "+point+" reached") {
				t.Fatalf("the node did not reach %s\n%s", point, r.owner.tail())
			}
			d.cut()
			d.repower()
			r.owner.restart()
			r.owner.awaitReady()
			r.up.command("wait", "--strict")
			r.owner.kill()
			d.cut()
			d.repower()
			checkSameTree(t, copied, r.in.dir)
		})
	}
}

func TestCopyUsesReflinks(t *testing.T) {
	needRoot(t)
	t.Parallel()
	const size = 32 << 20
	r := newPowerCutRun(t, "disk", "safe")
	d := &disk{t: t, image: filepath.Join(t.TempDir(), "image"), dir: r.mkdir("disk")}
	d.run("mkfs.xfs", "-q", "-m", "reflink=1", "-d", "file,size=320m,name="+d.image)
	d.run("mount", "-o", "loop", d.image, d.dir)
	t.Cleanup(func() { unmount(t, d.dir) })
	copied := r.mkdir("disk/copied")
	r.out.options = append(r.out.options, fmt.Sprintf("copy: %q", copied))
	free := func() int64 {
		var st unix.Statfs_t
		if err := unix.Statfs(copied, &st); err != nil {
			t.Fatal(err)
		}
		return int64(st.Bfree) * int64(st.Bsize)
	}
	r.begin()
	r.down.stop()
	r.producer.outbox = copied
	before := free()
	r.produce(1, size)
	nodetest.Within(t, waitLimit, "a queued copy", func() (bool, string) { return len(r.out.claimed()) == 1, r.up.tail() })
	if used := before - free(); used > size*3/2 {
		t.Errorf("the file and its copy take %d bytes", used)
	}
	r.down.startReady()
	r.awaitAll()
}
