package systemtest

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A missing scope is rejected like a collector above the token's limit. The collector gets no port, so its
// inbox is never opened.
func TestRejectedCollectorIsShownInSpoolsAndMetrics(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub := w.member("hub")
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	_, token := hub.recordedToken("--site", "shop", "--collect", "allowed")
	shop := w.site("shop", token, []*node{hub}, w.netInbox("good", "allowed"), w.netInbox("bad", "forbidden"))
	shop.start()
	shop.awaitMatch("spools", `inbox allowed on shop .* ok; `, `inbox bad .* stuck: not registered: .*forbidden`, `remedy: run .bucket-relay sites set shop --collect forbidden`)
	shop.awaitBody("/metrics", `relay_status{kind="inbox",name="bad",status="stuck"} 1`)
	hub.awaitMatch("spools --all", `inbox bad .* stuck`)
}
