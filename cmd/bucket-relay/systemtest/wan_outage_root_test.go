//go:build root && linux

package systemtest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// The tests TestDailyBytes… of the packages network and delivery add up the costs in package nodetest. This
// test checks the cost of a rejection with a node whose token is revoked and that has a file to send.
func TestRejectedAttemptsCostLittle(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, wan.Broadband())
	out, in := w.upstream()
	w.centre.startReady()
	w.writeFile(w.tokenFile, w.mustChange("token", "new", "--send", "up"))
	w.site.startReady()
	w.site.awaitCollector(in.id)
	w.deliver(out, in, wan.Readings(0, 1)...)
	list, err := w.command(w.centre, "token", "ls").Output()
	id := regexp.MustCompile(`\b[0-9a-f]{16}\b`).FindString(string(list))
	if err != nil || id == "" {
		t.Fatalf("token ls: %v\n%s", err, list)
	}
	w.mustChange("token", "revoke", id)
	nodetest.Within(t, waitLimit, "the site to learn of the revocation", func() (bool, string) {
		got, _ := w.command(w.site, "status").CombinedOutput()
		return strings.Contains(string(got), "revoked"), string(got)
	})
	w.drop(out, wan.Incompressible(1, 15<<10))

	// The wire bytes change with each attempt. A poll may miss an attempt, so the cheapest step counts.
	var last uint64
	nodetest.Within(t, waitLimit, "a cheap attempt", func() (bool, string) {
		target := targetOf(w.site, in.id)
		step := target.WireBytes - last
		if target.State != httpapi.TargetBackoff || target.InFlight > 0 {
			return false, fmt.Sprintf("%+v", target)
		}
		const packetHeaders = 4 * 52
		last = target.WireBytes
		return step > 0 && step+packetHeaders <= nodetest.RejectionBytes, fmt.Sprintf("%d bytes since the last poll", step)
	})
}
