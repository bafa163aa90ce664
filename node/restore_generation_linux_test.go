package node

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// adoptWithSnapshot does what `sites adopt --snapshot` does.
func (w *priceWorld) adoptWithSnapshot(network string, isWaiting bool) {
	w.t.Helper()
	ctx, admin := w.t.Context(), w.hub.adminClient()
	var formed httpapi.AdoptedSites
	var err error
	if isWaiting {
		formed, err = admin.AdoptSites(ctx, httpapi.SiteAdoption{Network: network, FormOnly: true})
		w.must(err)
	}
	w.must(admin.RestoreSnapshot(ctx, bytes.NewReader(w.snapshot.Bytes()), true))
	time.Sleep(3 * time.Second) // the outbox sees the snapshot's table
	_, err = admin.AdoptSites(ctx, httpapi.SiteAdoption{Network: network, Force: true})
	w.must(err)
	for _, outbox := range formed.Paused {
		w.must(admin.Resume(ctx, httpapi.PauseOutbox, outbox))
	}
}

// recoverAlone does what `recover --yes` does on a stopped member, and starts it.
func (r *resident) recoverAlone() {
	w := r.world
	w.t.Helper()
	_, err := offline.Recover(w.t.Context(), offline.RecoverConfig{DataDir: filepath.Join(r.dir, "data"), Machine: w.Host(r.name).Machine()})
	w.must(err)
	r.start()
}

func (r *resident) rejoin() {
	r.world.t.Helper()
	admin := r.adminClient()
	nodetest.Eventually(r.world.t, r.name+" rejoins", func() (bool, string) {
		_, err := admin.Rejoin(r.world.t.Context(), httpapi.RejoinRequest{})
		return err == nil, fmt.Sprint(err)
	})
}

func TestAdoptionWithASnapshotServesANewerShop(t *testing.T) {
	t.Parallel()
	for name, isWaiting := range map[string]bool{"waiting member": true, "member with a new network": false} {
		t.Run(name, func(t *testing.T) {
			runPriceWorld(t, archivedSource, func(w *priceWorld) {
				newer := newerShops["invited"](w)
				network := w.hub.Status().NetworkID
				if isWaiting {
					w.hub.stopAndWipe()
				} else {
					w.hub.stopAndWipe("in/.relay", "out/.relay")
				}
				w.publish("backlog")
				w.hub.start()
				time.Sleep(30 * time.Second)
				w.adoptWithSnapshot(network, isWaiting)
				time.Sleep(10 * time.Second)
				w.wantHeld("while the sites report")
				for _, p := range w.hub.reporter.Problems().Problems {
					if p.Kind == "outbox" && p.Severity.IsAlarm() {
						t.Errorf("the wait raises an alarm: %+v", p)
					}
				}
				w.awaitPrices("backlog", w.known, newer)
				w.wantNoGap()
			})
		})
	}
}

// The member has no inbox, so the snapshot's table is its first.
func TestMemberPublishesAForeignSnapshotAtOnce(t *testing.T) {
	runPriceWorld(t, archivedSource, func(w *priceWorld) {
		w.hub.stopAndWipe("in/.relay", "out/.relay")
		w.hub.editSettings("collectors:", "# collectors:")
		w.hub.start()
		time.Sleep(5 * time.Second)
		w.must(w.hub.adminClient().RestoreSnapshot(w.t.Context(), &w.snapshot, true))
		time.Sleep(100 * time.Millisecond)
		if table := w.hub.Table(); len(table.Clusters) == 0 {
			w.t.Errorf("the table is %+v", table)
		}
	})
}

func TestSnapshotOfTheSameNetworkKeepsANewerShopAndHoldsNothing(t *testing.T) {
	runPriceWorld(t, archivedSource, func(w *priceWorld) {
		newer := newerShops["invited"](w)
		w.must(w.hub.adminClient().RestoreSnapshot(w.t.Context(), &w.snapshot, true))
		if err := w.hub.adminClient().Resume(w.t.Context(), httpapi.PauseOutbox, "prices"); !errors.Is(err, httpapi.ErrNotFound) {
			w.t.Errorf("the outbox was held: %v", err)
		}
		w.publish("next")
		w.awaitPrices("next", w.known, newer)
	})
}

// The recovered hub has a log from before the newer shop joined. That shop then uses the hub.
func TestEveryMemberHoldsAfterARecovery(t *testing.T) {
	runPriceWorld(t, archivedSource, func(w *priceWorld) {
		second := w.joinHub("second")
		time.Sleep(10 * time.Second)
		data, earlier := filepath.Join(w.hub.dir, "data"), filepath.Join(w.hub.dir, "earlier")
		w.hub.stop()
		w.must(os.CopyFS(earlier, os.DirFS(data)))
		w.hub.start()
		w.awaitOK(w.hub)
		newer := newerShops["invited"](w)
		second.stop()
		w.hub.stop()
		w.must(errors.Join(os.RemoveAll(data), os.Rename(earlier, data)))
		w.publish("backlog")
		mustDrop(w.t, second.dir, "prices.second", "second")

		w.Partition([]string{"newer"}, []string{"second"})
		w.hub.recoverAlone()
		time.Sleep(10 * time.Second)
		second.start()
		second.rejoin()
		time.Sleep(90 * time.Second)
		w.wantHeld("until these sites are adopted: newer")
		second.wantUnrouted("prices.second", "until these sites are adopted: newer (on member hub)")
		w.adopt()
		w.Heal()
		w.awaitPrices("backlog", w.known, newer)
		w.awaitPrices("second", w.known, newer)
		w.wantNoGap()
	})
}

func TestRecoveryWithoutSitesHoldsNothing(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2")
		w.awaitOK(w.members...)
		time.Sleep(5 * time.Second)
		n1, n2 := w.members[0], w.members[1]
		n2.stop()
		n1.stop()
		n1.recoverAlone()
		n2.start()
		n2.rejoin()
		w.awaitOK(n1, n2)
		for _, m := range w.members {
			m.send(n1, m.name)
			time.Sleep(time.Second)
			if spools := fmt.Sprintf("%+v", m.Spools()); strings.Contains(spools, "is held") {
				t.Errorf("%s: %s", m.name, spools)
			}
			n1.await(m.name)
		}
	})
}
