package node

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// mayGrow has the places of a footprint that may be larger after more workers, by the start of their names.
var mayGrow = []string{
	// The history is limited by history_size, and the names of workers end with it.
	"file data/history/", "file data/node-names.json", "file data/former-collectors.json",
	"naming.nodeNames.byID", "datadir.Index[node/network/naming.nodeName].", "datadir.Index[node/network/naming.FormerCollector].",
	// A sleeping worker may repeat the upload of a result at any time.
	"inbox.index.epochs", "inbox.owners.byID", "file in/.relay/ledger.db",
	// A killed worker may resume, so the orders to delete its jobs are kept for 30 days.
	"file out/.relay/deletions/", "outbox.recordDir.written",
	// Snapshots truncate raft's log, and the outcomes of requests have a fixed number.
	"file data/raft/", "fsm.requests.",
	// These caches have a limit.
	"dial.paths.relayed", "transfer.peers.byAddress",
	// The activity covers an hour.
	"status.Recorder.",
	// The next move of a file removes the ages of the files that have left.
	"outbox.originStore.spans", "file out/.relay/origins",
}

// runWorkers starts workers and gives them more jobs than they finish. It then kills half of them, and the others leave.
func (f *farm) runWorkers(count int) {
	f.t.Helper()
	var hosts []string
	for i := range count {
		hosts = append(hosts, fmt.Sprint("host", i))
	}
	workers := f.startWorkers(hosts...)
	f.submit(4 * count)
	time.Sleep(5 * farmJobTime / 2)
	f.kill(workers[:count/2]...)
	for _, w := range workers[count/2:] {
		w.leave()
	}
}

// finishJobs lets one more worker finish all jobs, and waits until the members have had time to forget every worker.
func (f *farm) finishJobs() {
	f.t.Helper()
	last := f.startWorkers("last")[0]
	f.awaitResults(time.Hour)
	last.leave()
	f.awaitNoWorker(workerExpiry + expirySlack)
	time.Sleep(10 * time.Minute)
}

// The test is not parallel, because it counts goroutines.
func TestMemberReturnsToItsSizeAfterManyWorkers(t *testing.T) {
	tier.Full(t)
	tier.NoRace(t)
	const workers, generations = 10, 5
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		meter := newFootprintMeter(f.hub)
		f.runWorkers(workers)
		f.finishJobs()
		before := meter.measure()
		for range generations {
			f.runWorkers(workers)
		}
		f.finishJobs()
		after := meter.measure()
		for _, place := range slices.Sorted(maps.Keys(after)) {
			if after[place]-before[place] < workers { // a number gets another digit, or a counter has its first event
				continue
			}
			isAllowed := slices.ContainsFunc(mayGrow, func(prefix string) bool { return strings.HasPrefix(place, prefix) })
			t.Logf("%s has grown from %d to %d", place, before[place], after[place])
			if !isAllowed {
				t.Errorf("%s keeps something of departed workers", place)
			}
		}
		if after["naming.nodeNames.byID"] < before["naming.nodeNames.byID"]+workers*generations {
			t.Error("the measurement has missed the names of the workers")
		}
	})
}

func TestNameOfADepartedWorkerLastsAsLongAsTheHistory(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		w := f.startWorkers("laptop")[0]
		f.submit(1)
		f.awaitResults(time.Minute)
		w.leave()
		time.Sleep(time.Second)
		f.hub.stop()
		time.Sleep(7 * 24 * time.Hour)
		f.hub.start()
		f.awaitOK(f.hub)
		if trace := fmt.Sprintf("%+v", traceOf(t, f.hub.Node, "work.0")); !strings.Contains(trace, w.siteName()) {
			t.Errorf("the trace lacks the name %s: %s", w.siteName(), trace)
		}

		segments := f.hub.files("data/history/*.log")
		f.hub.stop()
		for _, segment := range segments {
			f.must(os.Chtimes(segment, time.Now(), time.Now()))
		}
		time.Sleep(2 * time.Hour)
		f.hub.editSettings("data_dir:", "history_keep: 1h\ndata_dir:")
		f.hub.start()
		nodetest.Eventually(t, "the removal of the names", func() (bool, string) {
			names := f.hub.network.Names()
			nodes := names.RecordedNodes()
			return len(nodes) == 1 && len(names.FormerCollectors()) == 0, fmt.Sprint(nodes, names.FormerCollectors())
		})
	})
}
