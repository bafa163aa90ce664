//go:build root && linux

package systemtest

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// The test in this file waits for about two minutes, so the file's name keeps it out of `make root`. CI
// runs it in the background, together with the full-length form of the other tests of the worst link.

// TCP alone overflows this link's buffer with dozens of packets, which delays every other connection.
func TestAlarmsOvertakeAnUploadOnTheWorstLink(t *testing.T) {
	t.Parallel()
	profile := wan.Worst()
	profile.NAT = true
	w := newWANWorld(t, profile)
	out, in := w.upstream()
	out.nexthop = alarmRules
	w.start()
	w.deliver(out, in, wan.Readings(0, 1)...)

	video := wan.Incompressible(1, 4<<20)
	w.link.ResetCounts()
	w.drop(out, video)
	w.awaitUpBytes(60 << 10)
	t.Logf("the alarm took %.1f s", w.timeDelivery(out, in, "alarm-1"))
	counts := w.link.Counts()
	if t.Logf("%+v", counts); counts.Up.Overflows > 12 {
		t.Error("want at most 12 overflows")
	}
	w.link.Rebind()
	t.Logf("after a rebinding, the alarm took %.1f s", w.timeDelivery(out, in, "alarm-2"))
	checkOvertaken(t, in, video)
	w.site.kill()
}
