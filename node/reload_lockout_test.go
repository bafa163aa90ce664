package node

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// dropOldKey gives a member a second network key, and then removes the first from its key file without a reload.
func (r *resident) dropOldKey() {
	r.world.t.Helper()
	path, next := filepath.Join(r.dir, "secret"), keyring.NewKey(time.Now().Add(time.Second))
	r.world.must(datadir.WriteSecret(path, next.Secret()))
	cfg := r.cfg
	cfg.Security.Keys = keyring.NewRing(next).Union(cfg.Security.Keys)
	r.Reload(cfg)
}

func (r *resident) wantKeys(count int, why ...string) {
	r.world.t.Helper()
	nodetest.Eventually(r.world.t, fmt.Sprint(count, " network keys and the status ", why), func() (bool, string) {
		st := r.Status()
		isExplained := !slices.ContainsFunc(why, func(part string) bool { return !strings.Contains(st.Why+st.Remedy, part) })
		return len(st.Keys) == count && isExplained && (len(why) == 0 || st.Status == httpapi.StatusStuck), fmt.Sprint(st.Keys, st.Standing)
	})
}

func TestEveryReloadKeepsTheNetworkKeyOfAnOfflineSite(t *testing.T) {
	t.Parallel()
	for name, reload := range map[string]func(*testing.T, *resident) (httpapi.Reloaded, error){
		"signal": func(t *testing.T, hub *resident) (httpapi.Reloaded, error) { return hub.ReloadFile(t.Context()) },
		"route": func(t *testing.T, hub *resident) (httpapi.Reloaded, error) {
			return hub.adminClient().Reload(t.Context())
		},
		"library": func(_ *testing.T, hub *resident) (httpapi.Reloaded, error) {
			next, err := hub.cfg.Again()
			hub.Reload(next)
			return httpapi.Reloaded{}, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			simnet.Test(t, func(t *testing.T) {
				w := newWorld(t, "hub")
				hub, shop := w.members[0], w.addSite("shop")
				shop.stop()
				hub.dropOldKey()
				nodetest.MustWrite(t, filepath.Join(hub.dir, "relay.yaml"), fmt.Sprintf(worldMember, "hub", `"hub:10090"`, 1)+"plain_from: [10.9.9.9]\n")
				_, err := reload(t, hub)
				w.must(err)
				hub.wantKeys(2, "site shop", "key add", "reload --yes")
				if len(hub.config().Security.PlainFrom) == 0 {
					t.Error("the unrelated change was not applied")
				}
				shop.start()
				shop.send(hub, "late")
				hub.await("late")
			})
		})
	}
}

func TestOnlyConsentRemovesANetworkKeyInUse(t *testing.T) {
	t.Parallel()
	avoid := httpapi.ReloadRequest{AvoidLockout: true}
	for name, c := range map[string]struct {
		after httpapi.ReloadRequest
		keys  int
	}{
		"allowed":         {httpapi.ReloadRequest{AllowLockout: true}, 1},
		"without consent": {httpapi.ReloadRequest{}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			simnet.Test(t, func(t *testing.T) {
				w := newWorld(t, "hub")
				hub := w.members[0]
				w.addSite("shop").stop()
				hub.dropOldKey()
				_, err := hub.reloadWith(t.Context(), avoid)
				w.must(err)
				hub.wantKeys(2, "only until it restarts")
				done, err := hub.reloadWith(t.Context(), c.after)
				if err != nil || len(hub.Status().Keys) != c.keys || (done.KeptKeys != "") != (c.keys == 2) {
					t.Errorf("%+v, %v, with the network keys %v", done, err, hub.Status().Keys)
				}
			})
		})
	}
}

func TestReloadKeepsTheNetworkKeyOfAnotherMember(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		n1 := w.members[0]
		w.members[2].stop()
		n1.dropOldKey()
		_, err := n1.ReloadFile(t.Context())
		w.must(err)
		n1.wantKeys(2, "member n2, member n3")
	})
}

func TestRestartWithoutTheNetworkKeyOfASiteIsReported(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		w.addSite("shop").stop()
		hub.dropOldKey()
		hub.stop()
		hub.start()
		w.awaitLeader(hub)
		time.Sleep(5 * time.Second) // far less than it takes a site to become silent
		if st := hub.Status(); st.Status != httpapi.StatusStuck || !strings.Contains(st.Why, "(shop)") || !strings.Contains(st.Remedy, "key add") {
			t.Errorf("%+v", st.Standing)
		}
	})
}
