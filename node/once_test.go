package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// newHubWorld starts a member without network.join. With once, it has the setting and the permit that init gives it.
func newHubWorld(t *testing.T, once bool) (*world, *resident) {
	t.Helper()
	w := &world{Network: simnet.Of(t), t: t}
	settings := strings.Replace(fmt.Sprintf(worldMember, "hub", "", 0), "bootstrap_expect: 0", fmt.Sprint("bootstrap_once: ", once), 1)
	hub := w.add("hub", keyring.NewKey(time.Now()).Secret(), settings)
	if w.members = []*resident{hub}; once {
		hub.stop()
		nodetest.MustWrite(t, filepath.Join(hub.dir, "data", datadir.PermitFile), "")
		hub.start()
	}
	w.awaitOK(hub)
	return w, hub
}

// joinHub starts a member that joins the first one.
func (w *world) joinHub(name string) *resident {
	w.t.Helper()
	key, err := os.ReadFile(filepath.Join(w.members[0].dir, "secret"))
	w.must(err)
	m := w.add(name, strings.TrimSpace(string(key)), fmt.Sprintf(worldMember, name, `"hub:10090"`, 0))
	w.members = append(w.members, m)
	w.awaitOK(m)
	return m
}

// stopAndWipe gives the node time to mark its directories, stops it, and removes its data directory and the named others.
func (r *resident) stopAndWipe(others ...string) {
	time.Sleep(2 * checkInterval)
	r.stop()
	for _, dir := range append(others, "data") {
		r.world.must(os.RemoveAll(filepath.Join(r.dir, dir)))
	}
}

// wantWaiting lets a minute pass, and checks that the member has formed no network and says what to do.
func (r *resident) wantWaiting(texts ...string) {
	r.world.t.Helper()
	time.Sleep(time.Minute)
	st := r.Status()
	if st.NetworkID != "" || st.Ready || st.Status != httpapi.StatusStuck {
		r.world.t.Fatalf("%s does not wait: %+v", r.name, st)
	}
	c := st.Condition()
	for _, text := range append(texts, "mount it", "bucket-relay backup restore FILE", "bucket-relay sites adopt") {
		if !strings.Contains(c.Reason+c.Remedy, text) {
			r.world.t.Errorf("the condition lacks %q: %s; %s", text, c.Reason, c.Remedy)
		}
	}
}

// wantUnrouted checks that a file is still in the outbox, and that the outbox counts it and names the cause.
func (r *resident) wantUnrouted(name, cause string) {
	r.world.t.Helper()
	_, err := os.Stat(filepath.Join(r.dir, "out", name))
	if out := r.Spools().Spools[0]; err != nil || out.Queued != 1 || !strings.Contains(fmt.Sprintf("%+v", out), cause) {
		r.world.t.Fatalf("%s does not wait with %q: %v, %+v", name, cause, err, out)
	}
}

func TestMemberWithoutItsDataWaitsForTheOthers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		once     bool
		lost     []string
		evidence string
	}{
		"from init":     {true, []string{"in/.relay", "out/.relay"}, "network.bootstrap_once"},
		"by flag files": {false, nil, networkFlag},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			w, hub := newHubWorld(t, c.once)
			n2, n3 := w.joinHub("n2"), w.joinHub("n3")
			time.Sleep(time.Minute) // all three vote
			network := hub.Status().NetworkID
			if datadir.HasPermit(hub.cfg.DataDir) {
				t.Error("the permit outlasts the bootstrap")
			}
			hub.stopAndWipe(c.lost...)
			w.Isolate("hub")
			hub.start()
			hub.send(hub, "waiting")
			hub.wantWaiting(c.evidence)
			hub.wantUnrouted("hub.waiting", "waits for its network")

			w.Heal()
			hub.await("waiting")
			w.awaitOK(hub)
			n2.send(hub, "later")
			hub.await("later")
			if got := hub.Status().NetworkID; got != network || n3.Status().NetworkID != network {
				t.Errorf("the hub is in network %s, want %s", got, network)
			}
		})
	}
}

func TestSolitaryMemberFormsAnotherNetwork(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := newHubWorld(t, false)
		hub.stopAndWipe()
		hub.start()
		w.awaitOK(hub)
	})
}

func TestPermitOverridesFlagFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := newHubWorld(t, true)
		w.addSite("shop").stop()
		hub.stopAndWipe()
		w.must(os.Mkdir(filepath.Join(hub.dir, "data"), 0o750))
		nodetest.MustWrite(t, filepath.Join(hub.dir, "data", datadir.PermitFile), "")
		hub.start()
		w.awaitOK(hub)
	})
}

func TestLeavingRemovesTheFlagFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, _ := newHubWorld(t, false)
		n2 := w.joinHub("n2")
		time.Sleep(2 * checkInterval)
		flagFiles := func() []string {
			found, _ := filepath.Glob(filepath.Join(n2.dir, "*", networkFlag))
			return found
		}
		if len(flagFiles()) != 2 {
			t.Fatalf("flag files: %v", flagFiles())
		}
		w.must(n2.network.Departure.Leave(t.Context()))
		if n2.stop(); len(flagFiles()) > 0 {
			t.Errorf("flag files after leaving: %v", flagFiles())
		}
	})
}

// The members were configured by hand, and have all lost their data directories.
func TestMembersWithBootstrapExpectFormOneNetwork(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		for _, m := range w.members {
			m.stopAndWipe()
		}
		n1, others := w.members[0], w.members[1:]
		for _, m := range w.members {
			m.start()
		}
		n1.wantWaiting()
		if _, err := n1.adminClient().AdoptSites(t.Context(), httpapi.SiteAdoption{Force: true}); !errors.Is(err, httpapi.ErrConflict) || len(n1.Status().Pauses) > 0 {
			t.Fatalf("an adoption beside other members: %v, %v", err, n1.Status().Pauses)
		}
		for _, m := range others {
			m.stop()
		}
		time.Sleep(checkInterval)
		adopted, err := n1.adminClient().AdoptSites(t.Context(), httpapi.SiteAdoption{})
		if err != nil || len(adopted.Paused) != 1 {
			t.Fatalf("%+v, %v", adopted, err)
		}
		for _, m := range others {
			m.start()
		}
		w.awaitLeader(w.members...)
	})
}

func TestAdoptionEndsTheWaitAndHoldsTheFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := newHubWorld(t, false)
		shop := w.addSite("shop")
		network := hub.Status().NetworkID
		hub.stopAndWipe()
		hub.start()
		hub.send(hub, "waiting") // the table has this cluster as soon as there is a network
		nodetest.Eventually(t, "the site has called", func() (bool, string) {
			return strings.Contains(hub.Status().Reason, "shop"), hub.Status().Reason
		})
		plan, err := hub.adminClient().AdoptSites(t.Context(), httpapi.SiteAdoption{DryRun: true})
		if err != nil || !plan.Forms || plan.Network != network || len(plan.Sites) != 1 || len(hub.Status().Pauses) > 0 {
			t.Fatalf("dry run: %+v, %v", plan, err)
		}
		hub.wantWaiting("these sites contact it: shop")
		if reason := shop.Status().Reason; !strings.Contains(reason, "member hub has no network yet") {
			t.Errorf("the site reports %q", reason)
		}

		adopted, err := hub.adminClient().AdoptSites(t.Context(), httpapi.SiteAdoption{})
		if err != nil || adopted.Network != network || !slices.Equal(adopted.Paused, []string{hub.cfg.Uploaders[0].Name}) {
			t.Fatalf("%+v, %v", adopted, err)
		}
		shop.send(hub, "up")
		hub.await("up")
		hub.stop()
		hub.start()
		time.Sleep(time.Minute)
		hub.wantUnrouted("hub.waiting", "bucket-relay resume outbox "+adopted.Paused[0])

		w.must(hub.adminClient().Resume(t.Context(), httpapi.PauseOutbox, adopted.Paused[0]))
		hub.await("waiting")
		hub.send(shop, "down")
		shop.await("down")
		w.awaitOK(hub, shop)
	})
}

func TestAdoptionWithoutOtherNodesPausesNothing(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := newHubWorld(t, true)
		hub.stopAndWipe()
		hub.start()
		hub.send(hub, "waiting")
		hub.wantWaiting()
		if adopted, err := hub.adminClient().AdoptSites(t.Context(), httpapi.SiteAdoption{}); err != nil || !adopted.Forms || adopted.Network == "" {
			t.Fatalf("%+v, %v", adopted, err)
		}
		time.Sleep(100 * time.Millisecond)
		if len(hub.Table().Clusters) == 0 {
			t.Error("the inbox still waits for its backoff")
		}
		hub.await("waiting")
		w.awaitOK(hub)
	})
}

func TestHungDiskDoesNotHideOtherFlagFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hung := make(chan struct{})
		defer close(hung)
		cfg := config.Config{Uploaders: []config.Uploader{{Spool: "hung"}, {Spool: "marked"}, {Spool: "new"}}}
		found, err := new(networkFlags).visit(cfg, diskguard.OpenWait, func(flagFile string) error {
			switch {
			case strings.HasPrefix(flagFile, "hung"):
				<-hung
			case strings.HasPrefix(flagFile, "new"):
				return fs.ErrNotExist
			}
			return nil
		})
		if want := []string{filepath.Join("marked", networkFlag)}; err != nil || !slices.Equal(found, want) {
			t.Errorf("got %v, %v, want %v", found, err, want)
		}
	})
}
