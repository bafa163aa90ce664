package systemtest

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The tests in this file combine the command work with the previous release.

// forEachMixedFarm runs a test with a released worker, and with a released sender.
func forEachMixedFarm(t *testing.T, configure func(*testing.T) *farm, test func(*testing.T, *farm)) {
	t.Parallel()
	released := previousBinary(t)
	for name, bins := range map[string][2]string{"worker": {released, ""}, "sender": {"", released}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := configure(t)
			f.workerBin, f.hub.bin = bins[0], bins[1]
			test(t, f)
		})
	}
}

func TestReleasedAndCurrentWorkerAndSender(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachMixedFarm(t, configureFarm, checkMixedFarm)
}

func TestReleasedAndCurrentNodesListAndStopARunningJob(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	forEachMixedFarm(t, configureFarm, func(_ *testing.T, f *farm) {
		f.hub.startReady()
		f.invite()
		worker := f.startWorker("--", "sh", "-c", "echo begun; exec sleep 600", "sh", "{}", "{result}")
		f.submit("slow")
		worker.awaitOutput("begun")
		f.submit("waiting")
		f.hub.awaitMatch("jobs", `slow +farm-.* begun`, "1 running, 1 waiting")
		f.mustRun("queue", "drop", "work", "--cancel", "--running", "--yes")
		f.jobs.awaitEmpty(waitLimit)
		worker.stop()
		f.wantOnlyResults()
	})
}

// checkMixedFarm lets jobs succeed, retries a failed job, and stops the worker during a job.
func checkMixedFarm(t *testing.T, f *farm) {
	const script = `case $RELAY_NAME in
invalid) [ -e "$0/corrected" ] || { echo "no such codec" >&2; exit 65; } ;;
slow) echo begun; exec sleep 600 ;;
esac
cp "$1" "$2.out"`
	f.hub.startReady()
	f.invite()
	f.mustRun("clusters", "set", "work", "--failover-after", "never") // only the worker's departure can move a job
	worker := f.startWorker("--grace", "100ms", "--", "sh", "-c", script, f.dir, "{}", "{result}")
	f.submit("a", "b", "c")
	f.awaitResults("a", "b", "c")

	f.submit("invalid")
	f.hub.awaitMatch("dead ls --workers", "invalid", "no such codec")
	f.writeFile(filepath.Join(f.dir, "corrected"), "")
	f.mustRun("dead", "retry", "--workers", "--all")
	f.awaitResults("invalid")

	f.submit("slow", "waiting")
	worker.awaitOutput("begun")
	worker.stop()
	f.wantNoTrace()
	next := f.startWorker(copyJob...)
	f.awaitResults("slow", "waiting")
	next.stop()
	f.wantNoTrace()
	f.wantOnlyResults("a.out", "b.out", "c.out", "invalid.out", "slow.out", "waiting.out")
}

// The worker accepts only a few files at a time.
func TestReleasedSenderDeliversEveryFileToALimitedWorker(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	c, origin := newPoolChain(t, "1s")
	origin.bin = previousBinary(t)
	const limit = 3
	worker := c.add(c.node("worker", c.inbox("worker", "work", asWorker, fmt.Sprint("max_unfinished: ", limit))), origin)
	c.bootNodes(worker, origin)
	files := c.produce(4 * limit)
	worker.awaitUnread()
	origin.out.awaitClaimed(len(files))
	if unread := worker.unread(); len(unread) > limit {
		t.Errorf("the worker has the files %v", unread)
	}
	worker.startConsumer()
	worker.awaitRuns(files)
	c.check()
	c.checkNoRepeat(files)
	if dead := origin.out.dead(); len(dead) > 0 {
		t.Errorf("the sender has the dead letters %v", dead)
	}
}
