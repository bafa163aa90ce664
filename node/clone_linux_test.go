package node

import (
	"errors"
	"fmt"
	"log/slog"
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

// image copies the disk of a node to a machine that has not started yet.
func (r *resident) image() *resident {
	w := r.world
	w.t.Helper()
	r.stop()
	clone := &resident{world: w, name: r.name, dir: w.t.TempDir()}
	nodetest.MustCopyDisk(w.t, r.dir, clone.dir)
	w.t.Cleanup(clone.stop)
	r.start()
	w.awaitOK(r)
	return clone
}

// openAt starts the node on another host.
func (r *resident) openAt(host string) (err error) {
	t := r.world.t
	env := Environment{Machine: r.world.Host(host).Machine(), Poller: simnet.Poll}
	log := slog.New(slog.NewTextHandler(t.Output(), nil)).With("at", host)
	r.Node, err = env.Open(t.Context(), mustLoadFile(t, filepath.Join(r.dir, "relay.yaml")), "test", log)
	return err
}

// wantFiles sends files from every member, and fails the test unless the node gets each of them.
func (r *resident) wantFiles(label string) {
	r.world.t.Helper()
	for i := range 3 {
		for _, m := range r.world.members {
			name := fmt.Sprint(label, i, m.name)
			m.send(r, name)
			r.await(name)
		}
		time.Sleep(time.Second)
	}
}

func (r *resident) reportsClone() (bool, string) {
	for _, p := range r.reporter.Problems().Problems {
		if p.Severity.IsAlarm() && strings.Contains(p.Reason, "clone") && strings.Contains(p.Remedy, "--new-identity") {
			return true, p.Reason
		}
	}
	return false, fmt.Sprintf("%+v", r.reporter.Problems())
}

func (w *world) awaitCloneAlarm(clone *resident) {
	w.t.Helper()
	for _, r := range append([]*resident{clone}, w.members...) {
		nodetest.Eventually(w.t, r.name+" reports the clone", r.reportsClone)
	}
}

func (w *world) wantNoCloneAlarm() {
	w.t.Helper()
	for _, m := range w.members {
		if reports, reason := m.reportsClone(); reports {
			w.t.Errorf("%s: %s", m.name, reason)
		}
	}
}

func TestClonedSiteGetsNoFiles(t *testing.T) {
	t.Parallel()
	const withPort = "advertise: shop\ncollectors: [ { address: 0.0.0.0,"
	for name, c := range map[string]struct{ members, ofBoth, ofClone []string }{
		"tunnel":         {members: []string{"n1"}},
		"open port":      {[]string{"n1"}, []string{"tunnel: true, ", "", "collectors: [ {", withPort}, []string{"advertise: shop", "advertise: clone"}},
		"another member": {[]string{"n1", "n2"}, []string{`, "https://n2:10088"`, ""}, []string{"//n1:", "//n2:"}},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			w := newWorld(t, c.members...)
			shop := w.addSite("shop")
			for edit := range slices.Chunk(c.ofBoth, 2) {
				shop.rewrite(edit[0], edit[1])
			}
			clone := shop.image()
			for edit := range slices.Chunk(c.ofClone, 2) {
				clone.rewrite(edit[0], edit[1])
			}
			time.Sleep(time.Second)
			w.must(clone.openAt("clone"))
			shop.wantFiles("beside")
			w.awaitCloneAlarm(clone)
			if err := clone.network.Departure.Leave(t.Context()); !errors.Is(err, httpapi.ErrClone) {
				t.Errorf("the clone leaves: %v", err)
			}

			shop.stop()
			w.members[0].send(shop, "night")
			time.Sleep(time.Minute)
			shop.start()
			shop.await("night")
			w.awaitOK(shop)
			clone.wantEmptyInbox()

			clone.stop()
			time.Sleep(100 * time.Second)
			w.wantNoCloneAlarm()
		})
	}
}

func TestFirstMachineGetsItsFilesBackAfterAnOutage(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		shop := w.addSite("shop")
		clone := shop.image()
		w.Isolate("shop")
		w.must(clone.openAt("clone"))
		clone.wantFiles("outage") // this looks like a restart at a new address

		w.Heal()
		w.awaitCloneAlarm(clone)
		shop.wantFiles("healed")
		w.members[0].stop()
		w.members[0].start()
		shop.wantFiles("restarted")
		clone.wantEmptyInbox()

		shop.stop()
		w.members[0].stop()
		w.must(os.Remove(filepath.Join(w.members[0].dir, "data", datadir.SitesFile)))
		w.members[0].start()
		w.members[0].send(shop, "forgotten")
		time.Sleep(2 * time.Minute)
		clone.wantEmptyInbox()

		clone.stop() // the remedy for a clone that replaces the first machine
		w.must(clone.openAt("clone"))
		clone.wantFiles("moved")
	})
}

func TestRestartAtANewAddressIsNoClone(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		shop := w.addSite("shop")
		restartAt := func(host string, limit time.Duration) {
			t.Helper()
			shop.stop()
			began := time.Now()
			w.must(shop.openAt(host))
			w.awaitOK(shop)
			if took := time.Since(began); took > limit {
				t.Errorf("ready at %s after %v, want at most %v", host, took, limit)
			}
			shop.wantFiles(host)
			w.wantNoCloneAlarm()
		}
		restartAt("second", time.Second)
		w.Isolate("second") // as in a power cut, the member sees no connection close
		restartAt("third", 15*time.Second)
		w.Heal()
		restartAt("fourth", time.Second)
	})
}

func TestClonedMemberDoesNotStart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.awaitOK(w.members...)
		first := w.members[0]
		time.Sleep(time.Minute) // the member records that it owns its address
		clone := first.image()
		for _, advertised := range []string{"n1", "clone"} {
			clone.rewrite("advertise: n1", "advertise: "+advertised)
			if err := clone.openAt("clone"); err == nil || !strings.Contains(err.Error(), "clone of member n1") {
				t.Fatalf("the clone starts with the address %s: %v", advertised, err)
			}
		}
		first.wantFiles("beside")
		w.awaitOK(w.members...)

		first.stop()
		first.rewrite("advertise: n1", "advertise: "+w.Host("n1").Addr().String()) // its former name still leads to it
		first.start()
		first.stop()
		w.must(clone.openAt("clone"))
		w.members[0] = clone
		clone.wantFiles("moved")
	})
}
