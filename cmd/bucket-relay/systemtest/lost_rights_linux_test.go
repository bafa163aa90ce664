package systemtest

import (
	"os"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// The change after the restore repeats the revision of the site's token.
func TestReleasedSiteKeepsTheRightsThatARestoreHasLost(t *testing.T) {
	t.Parallel()
	bin, w := previousBinary(t), newWorld(t)
	stock, alarms := w.netInbox("stock", "stock"), w.netInbox("alarms", "alarms")
	hub := w.member("hub", stock, alarms)
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	toStock, toAlarms := w.outbox("stock", "stock"), w.outbox("alarms", "alarms")
	shop := w.site("shop", hub.invitedToken("shop", "--send", "sales"), []*node{hub}, toStock, toAlarms)
	shop.bin = bin
	shop.startReady()
	archive := hub.saveBackup()
	hub.mustChange("sites", "set", "shop", "--send", "stock")
	toStock.put("before")
	stock.awaitFile("before")

	shop.stop()
	hub.kill()
	if err := os.RemoveAll(hub.dataDir()); err != nil {
		t.Fatal(err)
	}
	wantRestore(t, "is restored", archive)
	hub.startReady()
	hub.mustChange("sites", "set", "shop", "--send", "alarms")
	shop.start()
	toAlarms.put("newest")
	alarms.awaitFile("newest")
	toStock.put("after")
	stock.awaitFile("after")

	hub.awaitOutput([]string{"status"}, "stuck", "shop", "sites adopt")
	hub.awaitOutput([]string{"sites"}, "differs", "send:stock")
	hub.awaitOutput([]string{"sites", "adopt"}, "sends stock", "add --yes")
	hub.mustChange("sites", "adopt", "--yes")
	hub.awaitSite("shop", "current", func(s httpapi.Site) bool {
		return s.Rights != nil && s.Rights.State == httpapi.RightsCurrent && slices.Equal(s.Rights.Send, []string{"alarms", "sales", "stock"})
	})
}
