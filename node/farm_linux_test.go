package node

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/node/receiving"
)

const (
	// workerExpiry is how long a silent worker stays in the table.
	workerExpiry = 10 * fsm.DefaultFailoverAfter
	// expirySlack covers the worker's last heartbeat and the leader's next search.
	expirySlack = 20 * time.Second
)

// wantListedFor fails the test if a worker leaves the hub's table, or the hub raises an alarm, within the given time.
func (f *farm) wantListedFor(d time.Duration, w *farmWorker) {
	f.t.Helper()
	for start := time.Now(); time.Since(start) < d; time.Sleep(5 * time.Second) {
		f.hub.wantNoAlarm()
		if !slices.Contains(f.hub.listedWorkers(), w.nodeID) {
			f.t.Fatalf("%s has left the table after %s", w.siteName(), time.Since(start))
		}
	}
}

// wantOnlyMembersInRaft checks raft's configuration and gossip on each running member.
func (f *farm) wantOnlyMembersInRaft() {
	f.t.Helper()
	for _, m := range f.runningMembers() {
		health, err := m.adminClient().Health(f.t.Context())
		f.must(err)
		members, err := m.adminClient().Members(f.t.Context())
		f.must(err)
		if len(health.Nodes) != len(f.members) || len(members.Members) != len(f.members) {
			f.t.Errorf("%s has the nodes %+v and the members %+v", m.name, health.Nodes, members.Members)
		}
	}
}

func TestKilledWorkerLeavesTheTableWithoutAlarm(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		w := f.startWorkers("laptop")[0]
		f.submit(2)
		f.awaitResults(time.Minute)
		f.kill(w)
		f.wantListedFor(workerExpiry-expirySlack, w)
		f.awaitNoWorker(2 * expirySlack)
	})
}

func TestSleepingWorkerRegistersAgainAndGetsJobs(t *testing.T) {
	t.Parallel()
	for name, sleepsOn := range map[string]time.Duration{"just after its removal": 0, "after the members have forgotten it": 10 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				f := newFarm(t, "hub")
				w := f.startWorkers("laptop")[0]
				f.submit(2)
				f.awaitResults(time.Minute)
				f.Isolate("laptop")
				f.awaitNoWorker(workerExpiry + expirySlack)
				time.Sleep(sleepsOn)

				f.Heal()
				w.awaitListed(f.hub)
				f.submit(2)
				f.awaitResults(time.Minute)
				f.wantListedFor(workerExpiry+expirySlack, w)
			})
		})
	}
}

func TestJobsOfASleepingWorkerMoveToAnother(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		f.startWorkers("laptop", "desktop")
		f.submit(20)
		time.Sleep(3 * farmJobTime / 2)
		f.Isolate("laptop")
		f.awaitResults(workerExpiry / 2)
	})
}

func TestNextLeaderRemovesAWorkerAndTakesItBack(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub", "second", "third")
		first := f.members[1]
		if f.awaitLeader(f.members...) != first {
			f.must(f.hub.adminClient().TransferLeadership(t.Context(), first.name))
		}
		workers := f.startWorkers("laptop", "a", "b", "c")
		f.submit(8)
		f.awaitResults(time.Minute)
		f.wantOnlyMembersInRaft()

		f.kill(workers[1:]...)
		f.Isolate("laptop")
		time.Sleep(workerExpiry / 2)
		first.stop()
		f.awaitLeader(f.runningMembers()...) // the workers have taken no vote with them
		first.start()
		f.awaitOK(f.members...)
		f.awaitNoWorker(workerExpiry/2 + expirySlack)

		f.Heal()
		for _, m := range f.members {
			workers[0].awaitListed(m)
		}
		f.submit(2)
		f.awaitResults(time.Minute)
		f.wantOnlyMembersInRaft()
	})
}

// The member returns with its saved list of sites after the others have forgotten the removal.
func TestReturningMemberBringsNoWorkerBack(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub", "second", "third")
		w := f.startWorkers("laptop")[0]
		time.Sleep(10 * time.Second)
		absent := f.members[2]
		absent.stop()
		f.awaitLeader(f.runningMembers()...)
		w.leave()
		time.Sleep(workerExpiry)
		absent.start()
		f.awaitOK(f.members...)
		f.awaitNoWorker(time.Minute)
	})
}

func TestWorkersTokenPermitsOnlyItsClusters(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		f.must(f.hub.adminClient().SetCluster(t.Context(), "other", httpapi.ClusterSpec{Mode: fsm.ModeOne}))
		w := f.startWorkers("laptop")[0]
		w.stopEach()
		w.stop()
		w.editSettings("cluster: work", "cluster: other")
		w.start()
		time.Sleep(time.Minute)
		table, _ := f.hub.network.Table()
		if c := w.Worker().Registration(); c.OK() || len(table.Clusters["other"].Collectors) > 0 {
			t.Errorf("the registration is %+v, and the cluster is %+v", c, table.Clusters["other"])
		}
	})
}

// awaitJobs polls often enough to see each step of a withdrawal.
func (w *farmWorker) awaitJobs(what string, isReached func(receiving.Jobs) bool) {
	w.farm.t.Helper()
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		jobs, err := w.Worker().Jobs()
		w.farm.must(err)
		if isReached(jobs) {
			return
		}
		if time.Since(start) > time.Minute {
			w.farm.t.Fatalf("no %s job: %+v", what, jobs)
		}
	}
}

func TestStoppingWorkerKeepsAJobThatIsDamagedAtItsSender(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		w := f.startWorkers("laptop")[0]
		f.submit(2)
		w.awaitJobs("waiting", func(jobs receiving.Jobs) bool { return jobs.Unfinished == 2 })
		w.stopEach()
		time.Sleep(time.Second)
		for _, path := range f.hub.files("*/.relay/queues/*/*") {
			nodetest.MustWrite(t, path, "damaged")
		}
		f.must(w.Worker().SetDraining(t.Context(), true))
		w.awaitJobs("unverified", func(jobs receiving.Jobs) bool { return jobs.Unverified > 0 })
		if err := w.Worker().Settle(t.Context(), time.Now().Add(time.Minute)); err == nil {
			t.Error("the worker has settled")
		}
		if err := w.Worker().CheckDisposable(t.Context()); !errors.Is(err, ErrOnlyCopies) {
			t.Errorf("got %v", err)
		}
	})
}

func (w *farmWorker) hasJob() bool {
	jobs, err := w.Worker().Jobs()
	w.farm.must(err)
	return jobs.Unfinished > 0
}

// settleAndCheck fails the test unless the senders take all jobs from a draining worker before it leaves.
func (w *farmWorker) settleAndCheck() {
	t := w.farm.t
	t.Helper()
	w.farm.must(w.Worker().Settle(t.Context(), time.Now().Add(time.Minute)))
	if jobs, err := w.Worker().Jobs(); err != nil || jobs != (receiving.Jobs{}) {
		t.Errorf("after the stop, the worker has the jobs %+v (%v)", jobs, err)
	}
	w.farm.must(w.Worker().CheckDisposable(t.Context()))
}

func TestStoppingWorkerWaitsForASlowSenderToTakeItsJobs(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		w := f.startWorkers("laptop")[0]
		f.submit(2)
		w.awaitJobs("waiting", func(jobs receiving.Jobs) bool { return jobs.Unfinished == 2 })
		w.stopEach()
		f.Isolate("laptop")
		time.AfterFunc(reportTime/3, f.Heal)
		f.must(f.hub.adminClient().DrainSite(t.Context(), w.nodeID, true))
		w.settleAndCheck()
	})
}

// Workers often stop together. A move to one that has just vanished would last for failover_after.
func TestStoppingWorkerDoesNotWaitForAnotherWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		w, other := f.startWorkers("laptop")[0], f.startWorkers("desktop")[0]
		f.submit(4)
		f.awaitResults(time.Minute)
		f.submit(1)
		nodetest.Within(t, time.Minute, "the job at a worker", func() (bool, string) { return w.hasJob() || other.hasJob(), "" })
		if other.hasJob() {
			w, other = other, w
		}
		time.Sleep(farmJobTime / 2)
		f.Isolate(other.name)
		f.must(w.Worker().SetDraining(t.Context(), true))
		w.stopEach()
		began := time.Now()
		w.settleAndCheck()
		if d := time.Since(began); d > reportTime/2 {
			t.Errorf("the stop took %s", d)
		}
	})
}

// The sender does not know of this drain, as if it had assigned the job before.
func TestStoppingWorkerRejectsAnAssignedJob(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		w := f.startWorkers("laptop")[0]
		w.stopEach()
		f.must(w.Worker().SetDraining(t.Context(), true))
		f.must(f.hub.adminClient().DrainSite(t.Context(), w.nodeID, false))
		f.submit(1)
		time.Sleep(reportTime)
		if w.hasJob() {
			t.Error("the worker has accepted the job")
		}
		f.startWorkers("desktop")
		f.awaitResults(time.Minute)
	})
}

func TestStoppingWorkerWaitsForAnUploadInFlight(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		w := f.startWorkers("laptop")[0]
		f.Host("laptop").SetDelay(100 * time.Millisecond)
		content := make([]byte, 8<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(content)
		mustDrop(t, f.hub.dir, "work.large", string(content))
		w.awaitJobs("arriving", func(jobs receiving.Jobs) bool { return jobs.Receiving > 0 })
		f.Isolate("laptop")
		time.AfterFunc(reportTime/5, f.Heal)
		w.stopEach()
		f.must(f.hub.adminClient().DrainSite(t.Context(), w.nodeID, true))
		w.settleAndCheck()
	})
}

// The sender does not know of the stop, so it leaves the job with the worker.
func TestStoppingWorkerGivesUpOnASilentSender(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		w := f.startWorkers("laptop")[0]
		f.submit(2)
		w.awaitJobs("waiting", func(jobs receiving.Jobs) bool { return jobs.Unfinished == 2 })
		w.stopEach()
		if err := w.Worker().Settle(t.Context(), time.Now().Add(time.Minute)); !errors.Is(err, ErrSilentSender) {
			t.Errorf("Settle: %v", err)
		}
	})
}
