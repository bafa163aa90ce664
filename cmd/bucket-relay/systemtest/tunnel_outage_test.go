package systemtest

import (
	"os"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// While its server rejects the token, a site stops the attempts of its tunnel and its queues, because each
// costs a TLS handshake. The outage begins after half a minute.
func TestSiteWithARevokedTokenStopsDialingUntilItHasANewOne(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	up, down := w.netInbox("up", "up"), w.netInbox("down", "down")
	hub := w.member("hub", up, w.outbox("down", "down"))
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	scopes := []string{"--send", "up", "--collect", "down"}
	id, token := hub.recordedToken(scopes...)
	out := w.outbox("up", "up")
	site := w.site("site", token, []*node{hub}, out, down)
	site.startReady()
	site.awaitCollector("up")
	hub.awaitListed("down")

	hub.mustChange("token", "revoke", id)
	site.awaitBody("/v1/status", "no tunnel is open")
	s := newSamples(1)
	newProducer(t, out.dir, s).drop(3)
	site.awaitBody("/v1/spools", "inbox up on hub is unreachable (no server is usable: ")
	site.awaitBody("/v1/status", `"status":"stuck"`, `"error":"no server is usable: `, "revoked")

	_, renewed := hub.recordedToken(scopes...)
	if err := os.Rename(renewed, token); err != nil {
		t.Fatal(err)
	}
	site.mustChange("reload")
	r := readInbox(t, up.dir, takeAll)
	r.await(waitLimit, s.made())
	r.check(s.made())
	mustRelay(t, hub.outboxes[0], []*inbox{down}, 3)

	hub.stop()
	out.put("waits")
	site.awaitBody("/v1/status", "inbox up on hub", "check this node's servers")
}
