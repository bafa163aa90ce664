package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// reconfigure replaces a part of the node's configuration, and restarts the node.
func (r *resident) reconfigure(old, text string) {
	r.world.t.Helper()
	file := filepath.Join(r.dir, "relay.yaml")
	raw, err := os.ReadFile(file)
	r.world.must(err)
	if !strings.Contains(string(raw), old) {
		r.world.t.Fatalf("no %q in %s", old, raw)
	}
	r.stop()
	nodetest.MustWrite(r.world.t, file, strings.Replace(string(raw), old, text, 1))
	r.start()
	r.world.awaitOK(r)
}

// wantToWait fails the test unless the node is ready, has no dead letters, and waits with a reason and a remedy.
func (r *resident) wantToWait(reason, remedy string) {
	r.world.t.Helper()
	st, hasDead := r.Status(), slices.ContainsFunc(r.Spools().Spools, func(s httpapi.Spool) bool { return s.Dead > 0 })
	isExplained := strings.Contains(st.Why, reason) && strings.Contains(st.Remedy, remedy)
	if !st.Ready || st.Status != httpapi.StatusWaiting || !isExplained || hasDead {
		r.world.t.Errorf("%s: want %q and %q, got %s: %s; %s (dead letters: %t)", r.name, reason, remedy, st.Status, st.Why, st.Remedy, hasDead)
	}
}

func TestPausedInboxStopsAllSenders(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		b := w.members[1]
		senders := []*resident{w.members[0], b, w.addSite("shop")}
		w.Host("shop").SetDelay(100 * time.Millisecond)
		p, err := b.adminClient().Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseCollector, Name: "b@b", By: "ops", Why: "new disk"})
		if err != nil || !p.Inbox {
			t.Fatalf("%+v, %v", p, err)
		}
		b.stop()
		b.start()
		for _, sender := range senders {
			sender.send(b, sender.name)
		}
		time.Sleep(time.Minute)
		next := mustLoadFile(t, filepath.Join(b.dir, "relay.yaml"))
		next.Collectors[0].Subdirectories = true // reopens the inbox
		_, err = b.apply(next)
		w.must(err)
		time.Sleep(3 * time.Minute)

		b.wantEmptyInbox()
		b.wantToWait("paused by ops: new disk", "resume collector b@b")
		if inbox := b.Spools().Spools[1]; inbox.Code != spool.CodePaused {
			t.Errorf("the inbox has the status %+v", inbox)
		}
		for _, sender := range []*resident{senders[0], senders[2]} {
			sender.wantToWait("is paused by ops: new disk", "resume collector b@b` on b")
		}
		for _, problem := range senders[0].reporter.Problems().Problems {
			if problem.Code == spool.CodeUnavailable {
				t.Errorf("the paused inbox counts as unreachable: %+v", problem)
			}
		}

		w.must(b.adminClient().Resume(t.Context(), httpapi.PauseCollector, "b"))
		resumed := time.Now()
		for _, sender := range senders {
			b.await(sender.name)
		}
		if took := time.Since(resumed); took > 30*time.Second {
			t.Errorf("the last file arrived %s after the pause", took)
		}
	})
}

func TestPauseOfASiteInboxExpires(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub, shop := w.members[0], w.addSite("shop")
		shop.reconfigure("tunnel: true", "tunnel: true, remote_admin: true")
		_, err := hub.adminClient().At("shop").Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseCollector, Name: "shop", For: "3m", By: "ops"})
		w.must(err)
		hub.send(shop, "prices")
		time.Sleep(3*time.Minute - time.Second)
		shop.wantEmptyInbox()
		hub.wantToWait("is paused by ops until ", "resume collector shop@shop")
		if site := hub.network.Sites()[0]; site.Code != spool.CodePaused {
			t.Errorf("the hub shows the site as %+v", site)
		}
		shop.await("prices")
		w.awaitOK(shop)
	})
}

// newWorkers returns a sender, and two nodes that also collect the cluster "work" in mode one.
func newWorkers(t *testing.T) (w *world, sender *resident, workers []*resident) {
	w = newWorld(t, "a", "b", "c")
	for _, worker := range w.members[1:] {
		w.must(os.Mkdir(filepath.Join(worker.dir, "work"), 0o750))
		worker.reconfigure("collectors: [", "collectors: [ { cluster: work, spool: work, address: 0.0.0.0 },")
	}
	w.must(w.members[0].adminClient().SetCluster(t.Context(), "work", httpapi.ClusterSpec{Mode: fsm.ModeOne}))
	time.Sleep(5 * time.Second) // every member has the table
	return w, w.members[0], w.members[1:]
}

func TestOtherInboxesTakeTheFilesOfAPausedOne(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, sender, workers := newWorkers(t)
		pause := func(worker *resident) {
			_, err := worker.adminClient().Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseCollector, Name: "work@" + worker.name, By: "ops"})
			w.must(err)
		}
		drop := func(from, to int) {
			for i := from; i < to; i++ {
				mustDrop(t, sender.dir, fmt.Sprint("work.", i), "x")
			}
		}
		await := func(worker *resident, from, to int) {
			for i := from; i < to; i++ {
				awaitFile(t, sender.Node, filepath.Join(worker.dir, "work", fmt.Sprint("work.", i)), "x")
			}
		}
		pause(workers[0])
		drop(0, 10)
		await(workers[1], 0, 10)

		pause(workers[1])
		drop(10, 20)
		time.Sleep(20 * time.Second)
		drop(20, 30)
		time.Sleep(20 * time.Second)
		sender.wantToWait("is paused by ops", "resume collector work@")
		w.must(workers[0].adminClient().Resume(t.Context(), httpapi.PauseCollector, "work on b"))
		await(workers[0], 10, 30)
	})
}

func TestPauseAndResumeAcceptTheNamesOfTheCommands(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, sender, workers := newWorkers(t)
		client := sender.adminClient()
		queue, err := sender.catalog().FindRegistered("work@b")
		w.must(err)
		_, id, _ := httpapi.CutQueueName(queue)
		for _, kind := range []string{httpapi.PauseCollector, httpapi.PauseQueue} {
			for name, want := range map[string]int{"work@b": 1, "work on b": 1, "B": 2, id: 1, queue: 1} {
				paused, err := client.PauseAll(t.Context(), httpapi.PauseChange{Kind: kind, Name: name})
				if err != nil || len(paused.All()) != want || !strings.HasSuffix(paused.CollectorName, " on b") || paused.Inbox {
					t.Errorf("pause %s %s: %+v, %v", kind, name, paused, err)
				}
				if err := client.Resume(t.Context(), kind, name); err != nil || len(sender.Status().Pauses) > 0 {
					t.Errorf("resume %s %s: %v, leaving %+v", kind, name, err, sender.Status().Pauses)
				}
			}
		}
		if p, err := client.Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseQueue, Name: "c"}); err != nil || p.CollectorName != "c on c" {
			t.Errorf("a cluster with one queue: %+v, %v", p, err)
		}
		w.must(client.Resume(t.Context(), httpapi.PauseQueue, "c"))
		if _, err := client.Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseQueue, Name: "work"}); !errors.Is(err, httpapi.ErrInvalid) {
			t.Errorf("a cluster with two queues: %v", err)
		}

		_, err = client.Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseCollector, Name: "work@b"})
		w.must(err)
		workers[0].stop()
		w.awaitLeader(sender, workers[1])
		nodetest.Eventually(t, "the collector is removed", func() (bool, string) {
			err := client.DeleteCollector(t.Context(), "work", id)
			return errors.Is(err, httpapi.ErrNotFound) && !slices.Contains(sender.catalog().Registered, queue), fmt.Sprint(err)
		})
		if err := client.Resume(t.Context(), httpapi.PauseCollector, "work on b"); err != nil {
			t.Errorf("a removed collector: %v", err)
		}
	})
}

func TestPauseThatStopsNoFileWarns(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a := w.members[0]
		a.reconfigure(`'split(name, ".")[0]'`, "[ { match: '', cluster: a } ]")
		for _, c := range []struct{ kind, name, remedy string }{
			{httpapi.PauseCollector, "b", "pause collector b@b` on b"},
			{httpapi.PauseQueue, "b@b", "pause collector b@b` on b"},
			{httpapi.PauseQueue, "a@", "pause an outbox or an inbox"}, // mode all has no unassigned files
		} {
			paused, err := a.adminClient().PauseAll(t.Context(), httpapi.PauseChange{Kind: c.kind, Name: c.name})
			if err != nil || !strings.Contains(paused.Warning, c.remedy) {
				t.Errorf("%s %s: %+v, %v", c.kind, c.name, paused, err)
			}
		}
		if pauses := a.Status().Pauses; len(pauses) != 3 { // a later rule may use these queues
			t.Errorf("stored %+v", pauses)
		}
	})
}

// Version 0.8.0 has written the fixture for `pause collector c1 --why "new disk"`.
func TestPauseOfAnOlderReleaseLeavesTheInboxOpen(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		stored, err := os.ReadFile("testdata/pauses-0.8.0.json")
		if err := errors.Join(err, os.Mkdir(cfg.DataDir, 0o750)); err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, filepath.Join(cfg.DataDir, datadir.PausesFile), string(stored))
		n := mustOpen(t, cfg)
		put := func(key string) int {
			status, _ := putWithKey(t, simnet.Client(t), "http://"+n.Spools().Spools[1].Inbox.Address+"/"+key, "", key, "x")
			return status
		}
		const warning = "`bucket-relay pause collector c1` stops all senders"
		if status, warnings := put("first"), fmt.Sprint(n.Status().Warnings); status != 201 || !strings.Contains(warnings, warning) {
			t.Errorf("status %d, warnings %s", status, warnings)
		}
		if _, err := clientOf(t, n).Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseCollector, Name: "c1"}); err != nil {
			t.Fatal(err)
		}
		if status, warnings := put("second"), fmt.Sprint(n.Status().Warnings); status != 503 || strings.Contains(warnings, warning) {
			t.Errorf("after the remedy: status %d, warnings %s", status, warnings)
		}
	})
}
