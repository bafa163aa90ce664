//go:build root && linux

package systemtest

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

func TestFilesFlowInBothDirectionsOverLTE(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, wan.LTE())
	siteOut, centreIn := w.upstream()
	centreOut, siteIn := w.downstream()
	w.start()

	video := wan.Incompressible(1, 100<<10)
	if counts := w.deliver(siteOut, centreIn, append(wan.Readings(0, 50), video)...); counts.Up.Bytes < int64(len(video.Data)) {
		t.Errorf("the link carried less than the incompressible payload: %+v", counts)
	}
	w.deliver(centreOut, siteIn, wan.Logs(0, 1)...)
	if out, err := w.command(w.site, "collectors").CombinedOutput(); err != nil || !strings.Contains(string(out), wan.CentreAddress) {
		t.Errorf("collectors at the site: %v\n%s", err, out)
	}
}

func TestSiteBehindNATSends(t *testing.T) {
	waitingSlots.parallel(t)
	profile := wan.Broadband()
	profile.NAT = true
	w := newWANWorld(t, profile)
	out, in := w.upstream()
	w.start()
	w.deliver(out, in, wan.Readings(0, 50)...)
}
