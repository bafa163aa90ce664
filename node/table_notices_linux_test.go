package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// listedWith returns the problems with a code that a member lists for its whole network.
func (r *resident) listedWith(code spool.Code) []httpapi.ListedProblem {
	list, err := r.overview.ProblemsOfAll(r.world.t.Context())
	r.world.must(err)
	return slices.DeleteFunc(list.Problems, func(p httpapi.ListedProblem) bool { return p.Code != code })
}

// awaitNotice waits until each member lists exactly one problem with a code. It must be a notice that has the texts.
func (w *world) awaitNotice(code spool.Code, texts ...string) {
	w.t.Helper()
	for _, m := range w.members {
		nodetest.Within(w.t, 10*time.Minute, m.name+" lists "+string(code), func() (bool, string) {
			time.Sleep(time.Second)
			all := m.listedWith(code)
			if len(all) != 1 || all[0].Severity != spool.SeverityNotice {
				return false, fmt.Sprintf("%+v", all)
			}
			isMissing := func(text string) bool { return !strings.Contains(all[0].Sentence(), text) }
			return !slices.ContainsFunc(texts, isMissing), all[0].Sentence()
		})
	}
}

func (w *world) awaitNoProblem(code spool.Code) {
	w.t.Helper()
	nodetest.Within(w.t, 10*time.Minute, "the end of "+string(code), func() (bool, string) {
		time.Sleep(time.Second)
		all := w.members[0].listedWith(code)
		return len(all) == 0, fmt.Sprintf("%+v", all)
	})
}

// collectorOf waits for the node's collector in a cluster, and returns its id.
func (r *resident) collectorOf(cluster fsm.ClusterName) (id string) {
	r.world.t.Helper()
	nodetest.Eventually(r.world.t, "the collector of "+r.name, func() (bool, string) {
		collectors := r.world.members[0].Table().Clusters[cluster].Collectors
		i := slices.IndexFunc(collectors, func(c fsm.Collector) bool { return c.Node == r.Status().NodeID })
		if i >= 0 {
			id = string(collectors[i].ID)
		}
		return i >= 0, fmt.Sprint(collectors)
	})
	return id
}

// joinCluster gives a member a second inbox, for the cluster work, and returns its id.
func (r *resident) joinCluster(settings string) string {
	if !config.SupportsProcessed(r.dir) {
		r.world.t.Skip("the file system has no extended attributes")
	}
	r.world.must(os.Mkdir(filepath.Join(r.dir, "work"), 0o750))
	r.reloadEdited("collectors: [", "collectors: [ { cluster: work, spool: work, address: 0.0.0.0, "+settings+" },")
	return r.collectorOf("work")
}

// sendJobs sends enough files to the cluster work that each inbox gets one.
func (r *resident) sendJobs(label string) {
	for i := range 10 {
		mustDrop(r.world.t, r.dir, fmt.Sprint("work.", label, i), "job")
		time.Sleep(time.Second)
	}
}

func TestInboxWithoutOptionInAPoolIsANotice(t *testing.T) {
	t.Parallel()
	for _, isFromSite := range []bool{false, true} {
		simnet.Test(t, func(t *testing.T) {
			w := newWorld(t, "n1", "n2", "n3")
			sender, n3 := w.members[0], w.members[2]
			if isFromSite {
				sender = w.addSite("shop")
			}
			worker := w.members[1].joinCluster("worker: true")
			other := n3.joinCluster("worker: false")
			sender.sendJobs("a")
			w.awaitNotice(spool.CodeNotWorker, "inbox work on n3 lacks the option worker", "add --collect work,worker")

			if !isFromSite {
				w.wantNoticeOnlyWhileItMatters(worker, other)
			}

			n3.reloadEdited("worker: false", "worker: true")
			sender.sendJobs("b")
			w.awaitNoProblem(spool.CodeNotWorker)
		})
	}
}

// wantNoticeOnlyWhileItMatters checks that a draining inbox and another mode suspend the notice about a pool.
func (w *world) wantNoticeOnlyWhileItMatters(inboxes ...string) {
	ctx, admin := w.t.Context(), w.members[0].adminClient()
	for _, id := range inboxes {
		w.must(admin.Drain(ctx, id))
		w.awaitNoProblem(spool.CodeNotWorker)
		w.must(admin.Undrain(ctx, id))
		w.awaitNotice(spool.CodeNotWorker)
	}
	w.must(admin.SetCluster(ctx, "work", httpapi.ClusterSpec{Mode: fsm.ModeAll}))
	w.awaitNoProblem(spool.CodeNotWorker)
	w.must(admin.SetCluster(ctx, "work", httpapi.ClusterSpec{Mode: fsm.ModeOne}))
	w.awaitNotice(spool.CodeNotWorker)
}

func TestRemovedInboxIsANoticeUntilItLeavesTheTable(t *testing.T) {
	t.Parallel()
	for _, isSite := range []bool{false, true} {
		simnet.Test(t, func(t *testing.T) {
			w := newWorld(t, "n1", "n2", "n3")
			owner := w.members[1]
			if isSite {
				owner = w.addSite("shop")
			}
			id := owner.collectorOf(fsm.ClusterName(owner.name))
			edit := func(old, replacement string) { // the admin API of a site is not reachable
				owner.editSettings(old, replacement)
				_, err := owner.ReloadFile(t.Context())
				w.must(err)
			}
			edit("collectors:", "#collectors:")
			remedy := "collectors rm " + owner.name + "@" + owner.name
			w.awaitNotice(spool.CodeUnconfigured, "no longer configured", remedy)
			edit("#collectors:", "collectors:")
			w.awaitNoProblem(spool.CodeUnconfigured)

			owner.stop()
			owner.editSettings("collectors:", "#collectors:")
			owner.start()
			w.awaitLeader(w.members...)
			w.awaitNotice(spool.CodeUnconfigured, remedy)
			w.must(w.members[0].adminClient().DeleteCollector(t.Context(), owner.name, id))
			w.awaitNoProblem(spool.CodeUnconfigured)
		})
	}
}

func TestLostSiteWorkerLeavesTheTotalsOfAllMembers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		site := w.addSiteWithUnfinishedFile()
		w.must(w.members[0].adminClient().SetCluster(t.Context(), "shop", httpapi.ClusterSpec{Mode: fsm.ModeOne}))
		journal := filepath.Join(site.dir, "in", ".relay", "each") // a stopped worker reports its files at once
		for _, dir := range []string{"dead", "try", "later"} {
			w.must(os.MkdirAll(filepath.Join(journal, dir), 0o750))
		}
		nodetest.MustWrite(t, filepath.Join(journal, "served"), "{}")
		nodetest.MustWrite(t, filepath.Join(journal, "id"), "bucket-relay each 2 "+spool.NewSpoolID().String()+"\n")
		awaitInboxes := func(want int) {
			for _, m := range w.members {
				nodetest.Within(t, 10*time.Minute, "the unfinished files on "+m.name, func() (bool, string) {
					time.Sleep(time.Second)
					work := httpapi.UnfinishedOf("shop", m.overview.Sites()[0].Spools)
					return len(work) == want, fmt.Sprint(work)
				})
			}
		}
		awaitInboxes(1)
		site.stop()
		awaitInboxes(0)
		site.start()
		awaitInboxes(1)
	})
}
