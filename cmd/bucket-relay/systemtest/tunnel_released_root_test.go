//go:build root && linux

package systemtest

import (
	"slices"
	"testing"
	"time"
)

// The members and the client node "truck" run 0.3.0, and are upgraded one by one while files flow. The
// new site "shop" has a tunnel from the start, and explains what is missing at each step. Both sites are
// behind masquerading.
func TestReleasedNetworkGainsTunnelsByARollingUpgrade(t *testing.T) {
	t.Parallel()
	old := secondRelease.binary(t)
	w := newNATWorld(t, 3, 2)
	hubs := w.hubs
	between, toTruck, toShop := w.outbox("between", "c"), w.outbox("to-truck", "truck"), w.outbox("to-shop", "shop")
	c1, c2, fromTruck, fromShop := w.netInbox("c1", "c"), w.netInbox("c2", "c"), w.netInbox("from-truck", "positions"), w.netInbox("from-shop", "sales")
	hubs[0].outboxes = []*outbox{between}
	hubs[1].inboxes = []*inbox{c1, fromTruck}
	hubs[2].inboxes, hubs[2].outboxes = []*inbox{c2, fromShop}, []*outbox{toTruck, toShop}
	for _, n := range hubs {
		n.bin = old
	}
	startAll(hubs...)
	hubs[0].awaitCollectors("c1", "c2")

	// Without a tunnel, the truck needs the ports of the collectors, and the files for its own collector wait.
	truck := w.clientOn(w.behind(3, false), "truck", 10088, w.token(w.keyFile, "send:positions", "send:shop", "collect:truck"))
	truck.bin, truck.inboxes, truck.outboxes = old, []*inbox{w.netInbox("truck", "truck")}, []*outbox{w.outbox("truck", "positions")}
	trucksRouter := w.hosts.names[3]
	w.hosts.in(trucksRouter, "nft", "add chain ip router ports; add rule ip router ports accept; insert rule ip router through iifname lan jump ports")
	truck.startReady()
	truck.awaitCollector("from-truck")
	hubs[2].awaitCollector("truck")
	shop := w.clientOn(w.behind(4, false), "shop", 10088, w.token(w.keyFile, "send:sales", "collect:shop"), "tunnel: true")
	shop.inboxes, shop.outboxes = []*inbox{w.netInbox("shop", "shop")}, []*outbox{w.outbox("shop", "sales")}
	slices.Reverse(shop.net.servers) // its first server is upgraded second, and would accept the collector
	shop.start()
	shop.awaitBody("/v1/status", `"status":"stuck"`, "older version without tunnels", "upgrade the members")

	const pace = 50 * time.Millisecond
	waiting := startPath(t, toTruck, 1, pace, truck.inboxes[0])
	paths := flowPaths{startPath(t, between, 2, pace, c1, c2), startPath(t, truck.outboxes[0], 3, pace, fromTruck)}
	upgrade := func(n *node, options ...string) {
		paths.awaitFiles()
		n.stop()
		n.bin, n.net.options = "", append(n.net.options, options...)
		n.startReady()
	}
	upgrade(hubs[0])
	shop.awaitBody("/v1/status", "first upgrade hub")
	shop.awaitCollector("from-shop")
	paths = append(paths, startPath(t, shop.outboxes[0], 4, pace, fromShop)) // the gateway dials the collector of an older member
	upgrade(hubs[1])
	upgrade(hubs[2])
	hubs[2].awaitCollector("shop")
	paths = append(paths, startPath(t, toShop, 5, pace, shop.inboxes[0]))
	truck.awaitCollector("shop") // an older client node accepts the table with the address of a tunnel

	if n := waiting.readers[0].seen(); n > 0 {
		t.Fatalf("the truck received %d files without a tunnel", n)
	}
	id := truck.status().NodeID
	upgrade(truck, "tunnel: true")
	w.hosts.in(trucksRouter, "nft", "flush chain ip router ports")
	paths = append(paths, waiting)
	paths.awaitFiles()
	paths.checkAll(t)
	hubs[0].awaitBody("/v1/sites", `"name":"truck","node_id":"`+id+`"`)
}
