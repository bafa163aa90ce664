package systemtest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Release 0.6.0 fetches tokens, but knows no options of outboxes.
func TestReleasedSiteGetsSendOptionsAfterItsUpgrade(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released, w := fifthRelease.binary(t), newWorld(t)
	hub, second := w.member("hub", w.netInbox("sales", "sales")), w.member("second")
	joinVia(hub, second)
	withKey(w.networkKey("key"), hub, second)
	second.bin = released
	startAll(hub, second)
	hub.awaitAlive(2)
	_, token := hub.recordedToken("--site", "shop", "--send", "sales")
	out := w.outbox("shop", "sales")
	shop := w.site("shop", token, []*node{hub}, out)
	shop.bin = released
	shop.startReady()
	upgrade := func(n *node) {
		n.stop()
		n.bin = ""
		n.startReady()
	}

	set := []string{"sites", "set", "shop", "--send", "sales,ordered"}
	for _, command := range [][]string{set, {"invite", "kiosk", "--send", "sales,ordered"}} {
		if text, err := hub.cli(command...); err == nil || !strings.Contains(text, "first upgrade second") {
			t.Fatalf("%v beside an old member: %v\n%s", command, err, text)
		}
	}
	upgrade(second)
	pollCommand(t, "sites set once the members are upgraded", func() (bool, string) {
		text, err := hub.cli(set...)
		return err == nil, text
	})
	hub.awaitMatch("sites", `(?m)^shop .* upgrade\b`, `shop: too old for the options of its outboxes`)
	w.writeFile(filepath.Join(out.dir, "monday.csv"), "sales")
	hub.awaitMatch("history", `monday.csv`)

	upgrade(shop)
	hub.awaitMatch("sites", `(?m)^shop .* no-base-dir\b`)
	shop.awaitMatch("spools --json", `"ordered": true`)
}
