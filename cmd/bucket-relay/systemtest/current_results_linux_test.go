package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

// configureResultsFarm returns a farm whose inbox has the option results.
func configureResultsFarm(t *testing.T) *farm {
	t.Helper()
	f := configureFarm(t)
	f.results.options = []string{"results: true"}
	return f
}

// wantOutput runs a command at the hub, which must succeed and print all texts.
func (f *farm) wantOutput(command string, texts ...string) {
	f.t.Helper()
	printed, err := f.hub.cli(strings.Fields(command)...)
	for _, text := range texts {
		if err != nil || !strings.Contains(printed, text) {
			f.t.Errorf("%s has not printed %q: %v\n%s", command, text, err, printed)
		}
	}
}

func (f *farm) wantResult(name, content string) {
	f.t.Helper()
	if got, err := os.ReadFile(filepath.Join(f.results.dir, name)); string(got) != content {
		f.t.Errorf("%s has %q (%v), want %q", name, got, err, content)
	}
}

// checkNameConflict lets two inputs make the result film.out. It needs a worker that runs copyJob.
func checkNameConflict(f *farm) {
	f.submit("film.nfo")
	f.mustRun("wait")
	f.submit("film.mkv")
	f.wantFailedBatch("result-name-taken", `"film.out" of "film.mkv"`, `a result of "film.nfo"`, "remove the failed job")
	f.wantResult("film.out", "film.nfo")

	if err := os.Remove(filepath.Join(f.results.dir, "film.out")); err != nil {
		f.t.Fatal(err)
	}
	f.mustRun("dead", "retry", "--workers", "--all")
	f.mustRun("wait")
	f.wantResult("film.out", "film.mkv")
	f.wantOnlyResults("film.out")
}

func TestResultWithTheNameOfAnotherFailsItsJob(t *testing.T) {
	t.Parallel()
	f := configureResultsFarm(t)
	f.hub.startReady()
	f.invite()
	worker := f.startWorker(copyJob...)
	checkNameConflict(f)
	worker.stop()
	f.wantNoTrace()
}

func TestResultWithTheNameOfAnotherFailsItsJobAtALastingWorker(t *testing.T) {
	t.Parallel()
	f := configureResultsFarm(t)
	jobs, out := f.netInbox("worker", "work", asWorker), f.outbox("outputs", "done")
	f.hub.inboxes = append(f.hub.inboxes, jobs)
	f.hub.outboxes = append(f.hub.outboxes, out)
	f.hub.startReady()
	args := append([]string{"each", jobs.dir, "--results", out.dir}, copyJob...)
	startProcess(t, filepath.Join(f.dir, "each.log"), relayBinary(t), nil, args...)
	checkNameConflict(f)
	if text, _ := f.hub.cli("dead", "ls"); strings.Contains(text, "film") {
		t.Errorf("dead letters remain:\n%s", text)
	}
}

func TestResendFromAnArchiveReplacesTheResultsOfAChain(t *testing.T) {
	t.Parallel()
	f := configureResultsFarm(t)
	f.jobs.options = append(f.jobs.options, "after: { archive: "+f.mkdir("archive")+" }")
	f.hub.startReady()
	f.startPool("second", "done", `cat "$1" "$0/suffix" > "$2.txt"`)
	f.startPool("work", "second", `for part in $(cat "$0/parts"); do cp "$1" "$2-$part.wav"; done`)
	convert := func(parts, suffix string, begin func()) {
		f.writeFile(filepath.Join(f.dir, "parts"), parts)
		f.writeFile(filepath.Join(f.dir, "suffix"), suffix)
		begin()
		f.mustRun("wait")
	}
	convert("1 2", " draft", func() { f.submit("talk.mov") })
	f.wantOnlyResults("talk-1.txt", "talk-2.txt")
	for _, name := range []string{"talk.mov", "talk-2.wav", "talk-2.txt"} {
		f.wantOutput("trace "+name, "talk-2.txt", "it is a result of talk.mov from hub, by way of talk-2.wav")
	}

	convert("1", " final", func() { f.wantOutput("resend --all --match *.mov --yes", "1 file queued") })
	f.wantOnlyResults("talk-1.txt")
	f.wantResult("talk-1.txt", "talk.mov final")
}

func TestResendReplacesResultsAfterAPoolWasAddedInFront(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := configureFarm(t)
	f.jobs.options = append(f.jobs.options, "after: { archive: "+f.mkdir("archive")+" }")
	f.hub.startReady()
	f.startPool("work", "done", `cp "$1" "$2.txt"`)
	f.startPool("front", "work", `echo checked > "$2.mov"`)
	f.submit("talk.mov")
	f.mustRun("wait")
	f.hub.stop()
	f.jobs.nexthop = "[ { match: '', cluster: front } ]"
	f.hub.startReady()
	f.wantOutput("resend --all --yes", "1 file queued")
	f.mustRun("wait")
	f.wantOnlyResults("talk.txt")
	f.wantResult("talk.txt", "checked\n")
}

func TestWaitReportsARenamedResult(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	f.startWorker(copyJob...)
	f.submit("film.nfo")
	f.mustRun("wait")
	f.submit("film.mkv")
	f.wantOutput("wait", "done on hub has renamed 1 result", "film~2.out, a result of film.mkv")
	f.wantOutput("trace film.mkv", "as film~2.out")
}

// The workers of two pools each send a file whose tag claims a run of the pool "work".
func TestWorkerCannotSpeakForAnotherPool(t *testing.T) {
	t.Parallel()
	f := configureResultsFarm(t)
	f.hub.startReady()
	f.startPool("other", "done", "false")
	f.startPool("work", "done", `cp "$1" "$2.out"`)
	outboxes, err := filepath.Glob(filepath.Join(f.scratch, "*", "results"))
	if err != nil || len(outboxes) != 2 {
		t.Fatal(outboxes, err)
	}
	origin := spool.NewOrigin(spool.Arrival{Name: "x", Position: spool.Position{Run: 1, Seq: 1}}, "", spool.ID{})
	for i, outbox := range outboxes {
		// Only an inbox that believes the run waits for its other result.
		run := spool.Run{Origin: origin, Pool: "work", ID: fmt.Sprintf("%016d", i), Results: 2, Name: spool.SumOfName("")}
		staged := filepath.Join(f.dir, "staged")
		f.writeFile(staged, "")
		if err := syscall.Setxattr(staged, "user.bucket-relay.hops", []byte(spool.RunTag+run.String()), 0); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(staged, filepath.Join(outbox, "claimed")); err != nil {
			t.Fatal(err)
		}
	}
	nodetest.Within(t, waitLimit, "one held and one ordinary file", func() (bool, string) {
		held, _ := filepath.Glob(filepath.Join(f.results.dir, ".relay", "stage", "held.*"))
		ordinary, _ := filepath.Glob(filepath.Join(f.results.dir, "claimed*"))
		return len(held) == 1 && len(ordinary) == 1, fmt.Sprint(held, ordinary)
	})
}

// Rules that name two clusters keep the results of one run apart.
func TestResultsThatRulesDivideDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	f := configureResultsFarm(t)
	jobs, logs, out := f.netInbox("worker", "work", asWorker), f.netInbox("logs", "logs"), f.outbox("outputs", "done")
	out.nexthop = "[ { match: 'log$', cluster: logs }, { match: '', cluster: done } ]"
	f.hub.inboxes = append(f.hub.inboxes, jobs, logs)
	f.hub.outboxes = append(f.hub.outboxes, out)
	f.hub.startReady()
	startProcess(t, filepath.Join(f.dir, "each.log"), relayBinary(t), nil,
		"each", jobs.dir, "--results", out.dir, "--", "sh", "-c", `cp "$1" "$2.flac"; : > "$2.log"`, "sh", "{}", "{result}")
	f.submit("song")
	f.mustRun("wait")
	f.wantOnlyResults("song.flac")
}

func TestReleasedAndCurrentNodesAgreeOnTheRunOfAResult(t *testing.T) {
	tier.Full(t)
	forEachMixedFarm(t, configureResultsFarm, func(_ *testing.T, f *farm) {
		f.hub.startReady()
		f.invite()
		f.startWorker(copyJob...)
		checkNameConflict(f)
	})
}
