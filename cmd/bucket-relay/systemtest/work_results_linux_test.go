package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// startPool starts a worker for the cluster "from", whose results go to the cluster "to". Its script gets the job and
// {result}, and $0 is the farm's directory.
func (f *farm) startPool(from, to, script string) *process {
	f.t.Helper()
	invitation := filepath.Join(f.dir, from+".invite")
	text, err := f.hub.cliCommand("invite", "pool-"+from, "--work", from, "--send", to).Output()
	if err != nil {
		f.t.Fatal(err)
	}
	f.writeFile(invitation, string(text))
	p := startProcess(f.t, filepath.Join(f.dir, from+".log"), relayBinary(f.t), nil,
		"work", invitation, "--dir", f.scratch, "--", "sh", "-c", script, f.dir, "{}", "{result}")
	p.awaitOutput("takes jobs from " + from)
	return p
}

// wantFailedBatch waits for the outcomes of the jobs. The wait must fail, and print all texts.
func (f *farm) wantFailedBatch(texts ...string) {
	f.t.Helper()
	waited, err := f.hub.cli("wait", "--processed", "--timeout", waitLimit.String())
	if err == nil || strings.Contains(waited, "timeout has passed") {
		f.t.Fatalf("wait: %v\n%s", err, waited)
	}
	for _, text := range texts {
		if !strings.Contains(waited, text) {
			f.t.Errorf("wait has not printed %q:\n%s", text, waited)
		}
	}
}

func TestFailureInTheThirdPoolIsRetriedAtTheFirstSender(t *testing.T) {
	t.Parallel()
	checkChainOfPools(newFarm(t))
}

func TestFailureInTheThirdPoolIsRetriedAtAReleasedSender(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := configureFarm(t)
	f.hub.bin = previousBinary(t)
	f.hub.startReady()
	f.invite()
	checkChainOfPools(f)
}

func checkChainOfPools(f *farm) {
	const reject = `grep -q bad "$1" && [ ! -e "$0/repaired" ] && { echo cannot decode >&2; exit 65; }; `
	workers := []*process{
		f.startPool("third", "done", reject+`cp "$1" "$2.out"`),
		f.startPool("second", "third", `cp "$1" "$2.two"`),
		f.startPool("work", "second", `cp "$1" "$2.one"`),
	}
	f.submit("good", "bad")
	f.wantFailedBatch(`"bad.one" has failed at second on pool-second-`, `"bad.two" has failed at third on pool-third-`,
		"exit code 65", "cannot decode")

	f.writeFile(filepath.Join(f.dir, "repaired"), "")
	f.mustRun("dead", "retry", "--workers", "--all")
	f.awaitResults("good", "bad")
	for _, worker := range workers {
		worker.stop()
	}
	f.wantNoTrace()
}

// The second pool has one slot. It is busy with a later result when the first has failed, so the others are at that
// worker, or still in the outbox.
func TestFailedResultCancelsTheOtherResultsOfItsJob(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	const rejectFirst = `echo >> "$0/runs"; case $1 in *.1) exit 65;; esac; until [ -e "$0/go" ]; do sleep 0.05; done; cp "$1" "$2.out"`
	second := f.startPool("second", "done", rejectFirst)
	first := f.startPool("work", "second", `case $1 in */many) for i in 1 2 3 4 5 6; do cp "$1" "$2.$i"; done;; *) cp "$1" "$2.one";; esac`)
	f.submit("many")
	f.wantFailedBatch(`"many.1" has failed`)
	nodetest.Within(t, waitLimit, "the removal of the results that do not run", func() (bool, string) {
		left, err := filepath.Glob(filepath.Join(f.scratch, "*", "out*", ".relay", "queues", "*", "*"))
		return err == nil && len(left) <= 1, fmt.Sprint(left, err)
	})

	f.writeFile(filepath.Join(f.dir, "go"), "")
	f.mustRun("dead", "rm", "--workers", "--all", "--yes")
	f.submit("next")
	f.awaitResults("next")
	if runs, err := os.ReadFile(filepath.Join(f.dir, "runs")); len(runs) > 3 {
		t.Errorf("the second pool has run %d jobs (%v)", len(runs), err)
	}
	first.stop()
	second.stop()
	f.wantNoTrace()
}

func TestResultThatCannotBeDeliveredFailsItsJob(t *testing.T) {
	t.Parallel()
	f := configureFarm(t)
	f.results.options = append(f.results.options, "max_file_size: 1KiB")
	f.hub.startReady()
	f.invite()
	const script = `case $1 in */large) head -c 4096 /dev/zero > "$2.out";; *) cp "$1" "$2.out";; esac`
	worker := f.startPool("work", "done", script)
	f.submit("large", "small")
	f.wantFailedBatch(`"large.out" cannot be delivered to done on hub`, "too-large")
	f.mustRun("dead", "rm", "--workers", "--all", "--yes")
	f.awaitResults("small")
	worker.stop()
	f.wantNoTrace()
}

func TestWorkerTakesNoMoreJobsWhileTheirResultsWait(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newFarm(t)
	f.hub.awaitListed("results")
	f.mustRun("pause", "collector", "results")
	worker := f.startPool("work", "done", `sleep 0.5; cp "$1" "$2.out"`)
	var jobs []string
	for i := range 24 {
		jobs = append(jobs, fmt.Sprint("job", i))
	}
	f.submit(jobs...)
	worker.awaitOutput("job0: done")
	if text, err := f.hub.cli("wait", "--processed", "--timeout", "10s"); err == nil {
		t.Fatalf("the wait has succeeded:\n%s", text)
	}
	if done := strings.Count(worker.output(), ": done"); done > 12 {
		t.Errorf("a worker with one slot holds the results of %d jobs", done)
	}
	f.mustRun("resume", "collector", "results")
	f.awaitResults(jobs...)
	worker.stop()
}

func TestReturningWorkerDropsTheResultOfAJobThatAnotherHasFinished(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newFarm(t)
	f.hub.awaitListed("results")
	f.mustRun("clusters", "set", "work", "--failover-after", "2s")
	f.mustRun("pause", "collector", "results")
	first := f.startWorker("--", "sh", "-c", `echo outdated > "$0.out"`, "{result}")
	f.submit("job")
	first.awaitOutput("job: done")
	first.kill()
	f.mustRun("resume", "collector", "results")
	other := f.startWorker(append([]string{"--dir", f.mkdir("other")}, copyJob...)...)
	f.awaitResults("job")
	other.stop()

	returned := f.startWorker(copyJob...)
	returned.awaitOutput("resuming the directory")
	f.submit("next")
	f.awaitResults("next")
	returned.stop()
	f.wantOnlyResults("job.out", "next.out")
	if dirs := f.workerDirs(); len(dirs) > 0 {
		t.Errorf("the worker has kept %v\n%s", dirs, returned.tail())
	}
}

func TestLastingInboxKeepsItsDeadLetterOfAResult(t *testing.T) {
	t.Parallel()
	f := configureFarm(t)
	f.results.options = append(f.results.options, "acknowledge: processed")
	f.hub.startReady()
	f.invite()
	startProcess(t, filepath.Join(f.dir, "each.log"), relayBinary(t), nil, "each", f.results.dir, "--", "sh", "-c", "exit 65")
	worker := f.startPool("work", "done", `cp "$1" "$2.out"`)
	f.submit("bad")
	f.wantFailedBatch(`"bad.out" has failed at done on hub`)
	worker.stop()
	if listed, err := f.hub.cli("dead", "ls"); err != nil || !strings.Contains(listed, "bad.out") {
		t.Errorf("dead ls: %v\n%s", err, listed)
	}
}

func TestCancelCountsAJobWhoseResultIsAtTheNextPool(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	second := f.startPool("second", "done", `echo begun >&2; until [ -e "$0/go" ]; do sleep 0.05; done; exit 65`)
	first := f.startPool("work", "second", `cp "$1" "$2.one"`)
	f.submit("job")
	second.awaitOutput("begun")
	first.awaitOutput("job: done")
	if text, err := f.hub.cli("queue", "drop", "work", "--cancel", "--yes"); err != nil || !strings.Contains(text, "1 is running") {
		t.Errorf("cancel: %v\n%s", err, text)
	}
	f.writeFile(filepath.Join(f.dir, "go"), "")
	first.stop()
	second.stop()
	if text, err := f.hub.cli("dead", "ls", "--workers"); err != nil || strings.Contains(text, "exit-65") {
		t.Errorf("the cancelled job has failed: %v\n%s", err, text)
	}
}
