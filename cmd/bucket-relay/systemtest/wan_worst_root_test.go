//go:build root && linux

package systemtest

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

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

// A site behind NAT starts with nothing but its token. The member that sends and receives is not its gateway.
func TestTunnelCrossesTheWorstLinkBothWays(t *testing.T) {
	t.Parallel()
	w, second := newTunnelWorld(t, wan.Worst())
	downOut, downIn := w.connect(second, w.site, "down", nil)
	upOut, upIn := w.connect(w.site, second, "up", nil)
	startAll(w.centre, second)
	began := time.Now()
	w.site.start()
	w.site.awaitCollector("up")
	second.awaitCollector("down")
	t.Logf("the site has registered after %v; %+v", time.Since(began), w.link.Counts())
	files := append(wan.Readings(0, 3), wan.Incompressible(1, 10<<10))
	w.drop(upOut, files...)
	w.drop(downOut, files...)
	w.await(upIn, files...)
	w.await(downIn, files...)
	upOut.awaitEmpty(waitLimit)
	downOut.awaitEmpty(waitLimit)
	t.Logf("all files have arrived after %v; %+v", time.Since(began), w.link.Counts())
}
