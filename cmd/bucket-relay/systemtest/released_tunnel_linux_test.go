package systemtest

import (
	"encoding/json"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Files pass through a tunnel in both directions, and a site needs no second handshake inside it.
func TestReleasedAndCurrentNodesShareATunnel(t *testing.T) {
	t.Parallel()
	old := previousBinary(t)
	for name, c := range map[string]struct{ hub, site string }{"old hub": {hub: old}, "old site": {site: old}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			up, sales, down, prices := w.outbox("up", "up"), w.netInbox("sales", "up"), w.outbox("down", "down"), w.netInbox("prices", "down")
			hub, key := w.member("hub", sales, down), w.networkKey("key")
			hub.bin = c.hub
			withKey(key, hub)
			hub.startReady()
			shop := w.site("shop", w.token(key, "send:up", "collect:down"), []*node{hub}, up, prices)
			shop.bin = c.site
			shop.startReady()
			hub.awaitListed("sales", "prices")
			if shop.sendsWithHandshake("mixed") {
				t.Error("the site has made a handshake although both nodes can omit it")
			}
			mustRelay(t, down, []*inbox{prices}, 5)

			shop.stop() // resets its counters
			hub.stop()
			hub.bin, shop.bin = "", ""
			hub.startReady()
			shop.startReady()
			if shop.sendsWithHandshake("upgraded") {
				t.Error("the site has made a handshake after the upgrade")
			}
		})
	}
}

// sendsWithHandshake sends the first file of a site's process, and reports whether that has cost the bytes of a TLS
// handshake inside the tunnel.
func (n *node) sendsWithHandshake(name string) bool {
	const handshakeBytes = 4000 // less than a handshake, and more than the file with a retry
	t, out := n.w.t, n.outboxes[0]
	t.Helper()
	n.awaitTunnels(1) // it has a certificate
	newProducer(t, out.dir, newSamples(1)).rename(name, []byte("text"))
	n.awaitBody("/v1/spools", `"delivered_bytes":4`, `"wire_bytes"`)
	_, body := n.httpGet("/v1/spools")
	var all httpapi.Spools
	if err := json.Unmarshal([]byte(body), &all); err != nil {
		t.Fatal(err)
	}
	var bytes uint64
	for _, s := range all.Spools {
		for _, target := range s.Targets {
			bytes += target.WireBytes
		}
	}
	t.Logf("%s: %d bytes", name, bytes)
	return bytes > handshakeBytes
}
