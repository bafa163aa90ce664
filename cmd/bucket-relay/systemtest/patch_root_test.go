//go:build root && linux

package systemtest

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

func TestPowerCutDuringAPatchLeavesAWholeVersion(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for _, point := range patchCrashPoints {
		t.Run(point, func(t *testing.T) {
			busySlots.parallel(t)
			r := newVersionRun(t, asSlowLink)
			d := newDisk(t, r.mkdir("disk"), 128)
			if point[0] == 'U' {
				r.out.dir = r.mkdir("disk/out")
			} else {
				r.in.dir = r.mkdir("disk/in")
			}
			r.crashDuringPatch(point, func() { d.cut(); d.repower() })
		})
	}
}

func TestFullDiskGivesUpPreviousVersions(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	r := newVersionRun(t, asSlowLink)
	mountTmpfs(t, r.mkdir("disk"), "size=16m")
	r.out.dir = r.mkdir("disk/out")
	if r.begin(versionOf(1, 2<<20, "")); len(r.cached()) == 0 {
		t.Fatal("the outbox keeps no version")
	}
	signalProcess(t, r.up, syscall.SIGSTOP) // otherwise the filler could take the space that the node frees
	fillBytes(t, r.mkdir("disk/other"))
	signalProcess(t, r.up, syscall.SIGCONT)
	nodetest.Within(t, waitLimit, "an empty cache", func() (bool, string) { return len(r.cached()) == 0, fmt.Sprint(r.cached()) })
	r.wantWhole("a file in the space of the cache", versionOf(1, 1<<20, ""))
}

// The sender has default settings, and its own sockets show nothing of the link.
func TestSiteBehindATunnelGetsPatches(t *testing.T) {
	waitingSlots.parallel(t)
	w, second := newTunnelWorld(t, wan.Broadband())
	out, in := w.connect(second, w.site, "down", nil)
	in.options = append(in.options, "on_conflict: replace")
	startAll(w.centre, second, w.site)
	second.awaitCollector("down")
	r := &versionRun{world: w.world, in: in, out: out, up: second, down: w.site}
	const size = 100 << 10
	r.drop(versionOf(1, size, ""))
	r.await(versionOf(1, size, ""))
	r.wantCost("a small change", versionOf(1, size, "a"), 1, size/5)
}
