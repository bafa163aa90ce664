package job

import (
	"math/rand/v2"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

var (
	cache   = spool.Load{Tries: 3, Slots: 2}
	lasting = spool.Load{Slots: 1}

	pending = spool.Processing{State: spool.ProcessingPending}
	failed  = spool.Processing{State: spool.ProcessingFailed, Reason: "exit code 1"}
	running = spool.Job{Processing: spool.Processing{State: spool.ProcessingRunning}}
)

func awaitingRetry(attempts int) spool.Job {
	return spool.Job{Processing: pending, AwaitsRetry: true, Failure: spool.Failure{Code: "exit-1", Attempts: attempts}}
}

// runsUntilFailure returns how often a job returns before it fails, or 0 if it never does.
func runsUntilFailure(run func(Job) Run) int {
	var j Job
	for n := 1; n <= 100; n++ {
		j = j.Assign()
		j = j.Return(run(j))
		if j.State == Failed {
			return n
		}
	}
	return 0
}

func TestRunsWithoutOutcomeEndAJob(t *testing.T) {
	for name, c := range map[string]struct {
		run  func(Job) Run
		want int
	}{
		"interrupted":                  {func(Job) Run { return Begun }, MaxRuns},
		"never begun":                  {func(Job) Run { return NotBegun }, 0},
		"waiting at lost workers":      {Job.RunAtLoss, 0},
		"alone on its worker":          {func(j Job) Run { return j.Progress(running, lasting).RunAtLoss() }, MaxCrashes},
		"beside others, then isolated": {func(j Job) Run { return j.Progress(running, cache).RunAtLoss() }, suspectRuns + MaxCrashes},
		"never isolated":               {func(j Job) Run { return j.Progress(running, spool.Load{Slots: 2}).RunAtLoss() }, MaxRuns},
	} {
		if got := runsUntilFailure(c.run); got != c.want {
			t.Errorf("%s: the job fails after %d runs, want %d", name, got, c.want)
		}
	}
}

func TestAttemptsAddUpOverWorkers(t *testing.T) {
	j := Job{}.Assign().Progress(awaitingRetry(2), cache)
	if j.HasEnded() {
		t.Fatalf("after two of three attempts: %+v", j)
	}
	j = j.Return(NotBegun).Assign()
	if j := j.Progress(running, cache); j.State != Running {
		t.Errorf("during the last attempt: %+v", j)
	}
	last := awaitingRetry(1)
	j = j.Progress(last, cache)
	if j.State != Failed || !j.IsSettled || j.Failure(last.Failure).Attempts != 3 {
		t.Errorf("after the last attempt: %+v", j)
	}
}

func TestOnlyAnOperatorsRetryLowersTheAttempts(t *testing.T) {
	j := Job{}.Assign().Progress(awaitingRetry(2), cache)
	if got := j.Progress(spool.Job{Processing: pending}, cache).Return(NotBegun).Attempts; got != 2 {
		t.Errorf("a job returns from a resumed worker with %d attempts, want 2", got)
	}
	if got := j.Report(failed).Report(pending).Return(NotBegun).Attempts; got != 0 {
		t.Errorf("a retried job returns with %d attempts, want 0", got)
	}
}

func TestOnlyALastingWorkerMayRetryItsFailure(t *testing.T) {
	for worker, want := range map[spool.Load]State{cache: Failed, lasting: Assigned} {
		j := Job{}.Assign().Progress(spool.Job{Processing: failed}, worker)
		if got := j.Report(pending).State; j.State != Failed || got != want {
			t.Errorf("%+v: the job is %d and then %d, want %d", worker, j.State, got, want)
		}
	}
}

func TestSuccessfulJobNeedsNoRecord(t *testing.T) {
	j := Job{}.Assign().Report(pending).Return(NotBegun).Assign().Progress(running, cache)
	j = j.Report(spool.Processing{State: spool.ProcessingDone})
	if j.State != Done || j.Record != (Record{}) {
		t.Errorf("got %+v", j)
	}
}

// A settled job stays failed, and a cancelled job neither fails nor waits again.
func TestNoSequenceOfEventsReopensAJob(t *testing.T) {
	events := []func(Job) Job{
		func(j Job) Job { return j.Report(pending) },
		func(j Job) Job { return j.Report(failed) },
		func(j Job) Job { return j.Progress(running, cache) },
		func(j Job) Job { return j.Progress(awaitingRetry(1), cache) },
		func(j Job) Job { return j.Progress(spool.Job{Processing: failed}, cache) },
		func(j Job) Job { return j.Return(j.RunAtLoss()) },
		func(j Job) Job { return j.Return(Begun) },
	}
	for seed := range uint64(1000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		j := Job{}.Assign()
		if seed%4 == 0 {
			j = j.Cancel()
		}
		for range 50 {
			was := j
			j = events[rng.IntN(len(events))](j)
			isReopened := was.IsSettled && j != was
			isRetried := j.IsCancelled && (j.State == Waiting || j.State == Failed)
			if isReopened || isRetried || j.Runs > MaxRuns {
				t.Fatalf("seed %d: %+v has become %+v", seed, was, j)
			}
			if j.State == Waiting {
				j = j.Assign()
			}
		}
	}
}
