package systemtest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// awaitFrom waits until a file written by put is in the directory of a sender.
func (in *inbox) awaitFrom(sender, path string) {
	in.t.Helper()
	nodetest.Within(in.t, waitLimit, path+" from "+sender, func() (bool, string) {
		body, err := os.ReadFile(filepath.Join(in.dir, sender, path))
		return string(body) == path, fmt.Sprintf("%q, %v; the inbox has %v", body, err, listFiles(in.t, in.dir))
	})
}

func TestInboxHasADirectoryForEachAuthenticatedSender(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	fromHub, fromShop := w.outbox("hub", "prices"), w.outbox("shop", "sales", "subdirectories: true")
	sales, prices := w.netInbox("sales_1", "sales", "by_sender: true", "subdirectories: true"), w.netInbox("prices_1", "prices", "by_sender: true")
	hub := w.member("hub", fromHub, sales)
	bootstrapTogether(hub)
	withKey(w.networkKey("key"), hub)
	hub.http = withLocalToken(hub)
	startAll(hub)
	hub.awaitListed("sales_1")
	unnamedID, unnamed := hub.newToken("--send", "sales")
	_, named := hub.newToken("--site", "till", "--send", "sales")
	_, shopToken := hub.recordedToken("--site", "shop-3", "--send", "sales", "--collect", "prices")
	shop := w.site("shop-4", shopToken, []*node{hub}, fromShop, prices)
	startAll(shop)
	hub.awaitListed("prices_1")

	for _, name := range []string{"sales.csv", "a", "b", "2026/sales.csv"} { // singly and in batches
		fromShop.put(name)
		defer sales.awaitFrom("shop-3", name)
	}
	fromHub.put("prices.csv")
	prices.awaitFrom("hub", "prices.csv")

	client := hub.httpsClient()
	for _, c := range []struct {
		token, stated, dir string
		status             int
	}{{named, "shop-3", "till", http.StatusCreated}, {unnamed, "shop-3", "_token-" + unnamedID, http.StatusCreated}, {named, "../x", "till", http.StatusBadRequest}} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, hub.collectorURL("sales_1")+"upload", strings.NewReader("upload"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"Authorization": {"Bearer " + c.token}, "Relay-Sender": {c.stated}, "Relay-Hops": {shop.status().NodeID}}
		resp, err := client.Do(req)
		if err != nil || resp.Body.Close() != nil || resp.StatusCode != c.status {
			t.Fatalf("upload as %s: %v, %v", c.stated, resp, err)
		}
		sales.awaitFrom(c.dir, "upload")
	}
	hub.awaitOutput([]string{"trace", "sales.csv"}, "shop-3/sales.csv")
}

func TestReleasedSenderGetsItsDirectory(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	in, out := w.netInbox("sales_1", "sales", "by_sender: true"), w.outbox("old", "sales")
	hub, old := w.member("hub", in), w.member("old", out)
	old.bin = previousBinary(t)
	bootstrapTogether(hub, old)
	startAll(hub, old)
	old.awaitCollectors("sales_1")
	out.put("sales.csv")
	in.awaitFrom("old", "sales.csv")
}
