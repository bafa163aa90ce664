//go:build root && linux

package systemtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// newTunnelWorld is like newWANWorld, with a site behind NAT that has a tunnel. It also returns a second
// member on the centre's host, which is not a server of the site.
func newTunnelWorld(t testing.TB, p wan.Profile) (w *wanWorld, second *node) {
	t.Helper()
	p.NAT = true
	w = newWANWorld(t, p)
	w.site.net.options = append(w.site.net.options, "tunnel: true")
	second = w.nodeOn(w.link.Centre, "second", "0.0.0.0:10098")
	second.net.raft, second.net.gossip, second.net.advertise = 10097, 10096, wan.CentreAddress
	withKey(w.keyFile, second)
	joinVia(w.centre, second)
	return w, second
}

// The member that sends and receives is on the gateway's LAN. Its own sockets show nothing of the link.
func TestTunnelCarriesFilesBothWaysOnTheSatelliteLink(t *testing.T) {
	waitingSlots.parallel(t)
	w, second := newTunnelWorld(t, wan.Satellite())
	downOut, downIn := w.connect(second, w.site, "down", nil)
	upOut, upIn := w.connect(w.site, second, "up", nil)
	startAll(w.centre, second, w.site)
	second.awaitCollector("down")
	w.site.awaitCollector("up")

	const size = 800 << 10 // takes longer than a sender waits for a response on a LAN
	files := append(wan.Readings(0, 50), wan.Incompressible(1, size))
	w.link.ResetCounts()
	began := time.Now()
	w.drop(downOut, files...)
	w.drop(upOut, files...)
	w.await(downIn, files...)
	w.await(upIn, files...)
	counts := w.link.Counts()
	t.Logf("%v, %+v", time.Since(began), counts)
	if counts.Bytes() > 2*size*3/2 {
		t.Errorf("the link carried %d bytes for twice %d", counts.Bytes(), size)
	}
}

// Neither end learns that its connections are gone.
func TestTunnelReturnsAfterNATRebinding(t *testing.T) {
	waitingSlots.parallel(t)
	w, _ := newTunnelWorld(t, wan.Broadband())
	w.site.net.heartbeat = "1s"
	out, in := w.downstream()
	w.start()
	w.deliver(out, in, wan.Readings(0, 1)...)
	w.link.Rebind()
	began := time.Now()
	w.deliver(out, in, wan.Readings(1, 5)...)
	t.Logf("files arrived %v after the address changed", time.Since(began))
}

// Like the polls, the pings of each tunnel follow the heartbeat. See TestIdleClientNodeStaysWithinItsBudget.
func TestIdleSiteWithTwoGatewaysStaysWithinItsBudget(t *testing.T) {
	waitingSlots.parallel(t)
	const (
		heartbeat    = 2 * time.Second
		periods      = 4
		defaultBeats = 24 * 60 // per day
	)
	w, second := newTunnelWorld(t, wan.Broadband())
	w.site.net.servers = append(w.site.net.servers, "https://"+wan.CentreAddress+":10098")
	w.site.net.heartbeat = heartbeat.String()
	w.upstream()
	out, in := w.downstream()
	second.start()
	w.start()
	for _, gateway := range []*node{w.centre, second} {
		gateway.awaitBody("/v1/tunnels", w.site.status().NodeID)
	}
	w.centre.mustSetCluster("other", "one") // ends the poll that began before the registration

	w.link.ResetCounts()
	began, last := time.Now(), "the first interval has not ended"
	nodetest.Within(t, waitLimit, "an idle interval within the budget", func() (bool, string) {
		counts, beats := w.link.Counts(), int64(time.Since(began)/heartbeat)
		if beats < periods {
			return false, last
		}
		w.link.ResetCounts()
		perDay := counts.Bytes() / beats * defaultBeats
		began, last = time.Now(), fmt.Sprintf("%d bytes a day at the default heartbeat, from %+v", perDay, counts)
		return perDay < 1_800_000 && counts.Up.Connects == 0, last // leaves room for the daily certificate
	})
	t.Log(last)
	w.deliver(out, in, wan.Readings(0, 1)...)
}
