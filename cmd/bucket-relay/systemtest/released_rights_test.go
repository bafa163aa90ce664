package systemtest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Release 0.4.0 has sites, but neither renews their tokens nor changes their rights.
func TestReleasedSiteIsManagedAfterARollingUpgrade(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released, w := thirdRelease.binary(t), newWorld(t)
	prices, sales := w.outbox("prices", "prices"), w.netInbox("sales", "sales")
	hub, second := w.member("hub", prices, sales), w.member("second")
	joinVia(hub, second)
	withKey(w.networkKey("key"), hub, second)
	hub.bin, second.bin = released, released
	startAll(hub, second)
	id, token := hub.recordedToken("--site", "shop", "--send", "sales", "--collect", "prices")
	out, in := w.outbox("shop", "sales"), w.netInbox("till", "prices")
	shop := w.site("shop", token, []*node{hub}, out, in)
	shop.bin = released
	shop.startReady()
	hub.awaitListed("till")
	upgrade := func(n *node) {
		n.stop()
		n.bin = ""
		n.startReady()
	}
	exchange := func(name string) {
		t.Helper()
		w.writeFile(filepath.Join(out.dir, name), "sales")
		w.writeFile(filepath.Join(prices.dir, name), "prices")
		for dir, want := range map[string]string{sales.dir: "sales", in.dir: "prices"} {
			nodetest.Within(t, waitLimit, name+" in "+dir, func() (bool, string) {
				got, _ := os.ReadFile(filepath.Join(dir, name)) // missing until it is published
				return string(got) == want, shop.tail()
			})
		}
	}

	set := []string{"sites", "set", "shop", "--renew", "--send", "alarms"}
	upgrade(hub)
	hub.awaitAlive(2)
	pollCommand(t, "sites set to name the old member", func() (bool, string) {
		text, err := hub.cli(set...)
		if err == nil {
			t.Fatalf("sites set succeeded beside an old member:\n%s", text)
		}
		return strings.Contains(text, "first upgrade second"), text
	})

	upgrade(second)
	hub.awaitSite("shop", "listed", func(s httpapi.Site) bool { return s.Token == id })
	pollCommand(t, "sites set once the members are upgraded", func() (bool, string) {
		text, err := hub.cli(set...)
		return err == nil, text
	})
	old := hub.awaitSite("shop", "too old", func(s httpapi.Site) bool {
		return s.Rights != nil && s.Rights.State == "upgrade" && s.TokenExpires != nil
	})
	hub.awaitMatch("sites", `(?m)^shop .* upgrade\b`, `shop: too old for renewed tokens`)
	exchange("monday.csv")

	upgrade(shop)
	site := hub.awaitSite("shop", "up to date", func(s httpapi.Site) bool { return s.Rights != nil && s.Rights.State == httpapi.RightsCurrent })
	if site.NodeID != old.NodeID || site.Token != id || !site.Rights.Renews || !slices.Equal(site.Rights.Send, []string{"alarms", "sales"}) {
		t.Errorf("the site is %+v with the rights %+v, and was %+v", site, site.Rights, old)
	}
	if _, err := os.Stat(filepath.Join(shop.dataDir(), "renewed.token")); err != nil {
		t.Error(err)
	}
	hub.awaitMatch("sites", `(?m)^shop .* no-base-dir\b`, `shop: cannot open directories for new clusters`)
	exchange("tuesday.csv")
}
