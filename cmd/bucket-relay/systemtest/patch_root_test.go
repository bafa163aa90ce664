//go:build root && linux

package systemtest

import (
	"fmt"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestPowerCutDuringAPatchLeavesAWholeVersion(t *testing.T) {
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
	needRoot(t)
	t.Parallel()
	r := newVersionRun(t, asSlowLink)
	mountTmpfs(t, r.mkdir("disk"), "size=16m")
	r.out.dir = r.mkdir("disk/out")
	if r.begin(versionOf(1, 2<<20, "")); len(r.cached()) == 0 {
		t.Fatal("the outbox keeps no version")
	}
	fillBytes(t, r.mkdir("disk/other"))
	nodetest.Within(t, waitLimit, "an empty cache", func() (bool, string) { return len(r.cached()) == 0, fmt.Sprint(r.cached()) })
	r.wantWhole("a file in the space of the cache", versionOf(1, 1<<20, ""))
}
