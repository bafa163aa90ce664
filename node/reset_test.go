package node

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestNewNodeSendsInheritedQueuesOnce(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub, shop := w.members[0], w.addSite("shop")
		file, copied := filepath.Join(shop.dir, "relay.yaml"), t.TempDir()
		edit := func(old, text string) {
			raw, err := os.ReadFile(file)
			w.must(err)
			nodetest.MustWrite(t, file, strings.Replace(string(raw), old, text, 1))
		}
		shop.stop()
		edit("uploaders: [", "uploaders: [ { copy: '"+copied+"', nexthop: [ { match: hub, cluster: hub } ] },")
		shop.start()
		nodetest.MustWrite(t, filepath.Join(copied, "hub.sent"), "sent")
		hub.await("sent")
		shop.awaitEmptyOutbox()
		token := w.siteToken("shop-2")
		hub.stop()
		shop.send(hub, "queued")
		nodetest.MustWrite(t, filepath.Join(copied, "hub.copied"), "copied")
		time.Sleep(time.Minute)

		reset := datadir.Reset{Name: "shop-2", PreviousID: shop.Status().NodeID, Dir: "shop"}
		for _, d := range shop.mounts.Saved() {
			reset.Inherited = append(reset.Inherited, d.ID)
		}
		w.must(datadir.WriteFile(filepath.Join(shop.cfg.DataDir, datadir.ResetFile), reset.Encode()))
		shop.stop()
		shop.start()
		if shop.Status().NodeID != reset.PreviousID {
			t.Fatal("the request of an interrupted join has replaced the node")
		}
		edit("name: shop", "name: shop-2")
		edit("cluster: shop", "cluster: shop-2")
		w.must(datadir.WriteSecret(filepath.Join(shop.dir, "secret"), token))
		if _, err := shop.ReloadFile(t.Context()); err == nil {
			t.Error("the previous node has loaded the new token")
		}
		shop.stop()
		hub.start()
		shop.start()

		hub.await("queued")
		hub.await("copied")
		time.Sleep(time.Minute)
		hub.wantEmptyInbox()
		w.awaitOK(shop)
		if shop.Status().NodeID == reset.PreviousID || len(reset.Inherited) != 3 {
			t.Errorf("node %s after %+v", shop.Status().NodeID, reset)
		}
		for path, d := range shop.mounts.Saved() {
			if slices.Contains(reset.Inherited, d.ID) || datadir.ReadNameFile(path) != "shop-2" {
				t.Errorf("%s has the id %s, and the name %q", path, d.ID, datadir.ReadNameFile(path))
			}
		}
		for _, s := range shop.Spools().Spools {
			if s.Kind == httpapi.KindOutbox && s.Outbox.PossibleDuplicates != 1 {
				t.Errorf("%s has flagged %d files", s.Name, s.Outbox.PossibleDuplicates)
			}
		}
	})
}
