package node

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// addManagedShop starts a site that opens an inbox when a member lets it collect prices.
func (w *world) addManagedShop(name string) *resident {
	token, err := w.members[0].adminClient().NewToken(w.t.Context(), httpapi.TokenRequest{Site: name, Valid: "720h", Scopes: []string{"send:hub"}})
	w.must(err)
	shop := w.add(name, token.Text, fmt.Sprintf(`
name: %s
data_dir: data
network: { token_file: secret, tunnel: true, servers: [ "https://hub:10088" ] }
managed: { base_dir: . }`, name))
	w.awaitOK(shop)
	return shop
}

func TestSiteThatIsOfflineWhenItIsGrantedGetsTheCopiedFilesOnce(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		online, offline, later := w.addManagedShop("shop-1"), w.addManagedShop("shop-2"), w.addManagedShop("kiosk")
		grant := func(sites string) {
			_, err := hub.adminClient().SetSites(t.Context(), httpapi.SiteChange{Sites: []string{sites}, Collect: []string{"prices"}})
			w.must(err)
		}
		inbox := func(shop *resident) string { return filepath.Join(shop.dir, "in", "prices") }
		consume := func(shop *resident, name string) {
			t.Helper()
			awaitFile(t, shop.Node, filepath.Join(inbox(shop), name), name)
			w.must(os.Remove(filepath.Join(inbox(shop), name)))
		}
		restartHub := func() {
			hub.stop()
			hub.start()
			w.awaitLeader(hub)
		}

		offline.stop()
		mustDrop(t, hub.dir, "existing", "existing")
		grant("shop-*")
		consume(online, "existing")
		restartHub()
		mustDrop(t, hub.dir, "new", "new")
		consume(online, "new")
		grant("kiosk")
		restartHub()

		offline.start()
		for _, shop := range []*resident{offline, later} {
			consume(shop, "existing")
			consume(shop, "new")
		}
		hub.awaitEmptyOutbox()
		restartHub()
		mustDrop(t, hub.dir, "last", "last")
		shops := []*resident{online, offline, later}
		for _, shop := range shops {
			consume(shop, "last")
		}
		time.Sleep(5 * time.Minute)
		for _, shop := range shops {
			if files, err := filepath.Glob(filepath.Join(inbox(shop), "[^.]*")); err != nil || len(files) > 0 {
				t.Errorf("%s also got %v, %v", shop.name, files, err)
			}
		}
		w.awaitOK(hub)
	})
}
