package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// withdraw cancels the jobs of a sender for the cluster "work", and checks the counts.
func (r *resident) withdraw(req httpapi.Withdrawal, want httpapi.Withdrawn) httpapi.Withdrawn {
	t := r.world.t
	t.Helper()
	req.Cluster = "work"
	got, err := r.operatorClient().Withdraw(t.Context(), req)
	counts := func(w httpapi.Withdrawn) []int {
		return []int{w.Unsent, w.Waiting, w.Deferred, w.Running, w.Failed, w.Left, w.Unclaimed}
	}
	if err != nil || !slices.Equal(counts(got), counts(want)) {
		t.Fatalf("got %+v, %v; want %+v", got, err, want)
	}
	return got
}

// wantFinished lets the pool run empty, and checks how many jobs have succeeded.
func (p *pool) wantFinished(jobs int) {
	p.t.Helper()
	p.awaitFinished(jobs, time.Hour)
	p.awaitEmpty(5 * time.Minute)
	if got := p.finished(); got != jobs {
		p.t.Errorf("%d jobs have run, want %d", got, jobs)
	}
}

func TestWithdrawnJobsDoNotRun(t *testing.T) {
	t.Parallel()
	for _, option := range []string{"worker: true, max_unfinished: 100", "acknowledge: processed, worker: false"} {
		t.Run(option, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				p := newPool(t, 2, 20*time.Second)
				p.setOption(option)
				p.submit(1)
				time.Sleep(2 * time.Second)
				p.submit(7) // the first sender has the even numbers
				time.Sleep(2 * time.Second)
				s := p.senders[0]
				counted := s.withdraw(httpapi.Withdrawal{DryRun: true}, httpapi.Withdrawn{Waiting: 3, Running: 1})
				time.Sleep(time.Second)
				p.submit(1)
				time.Sleep(time.Second)
				s.withdraw(httpapi.Withdrawal{Name: "*2"}, httpapi.Withdrawn{Waiting: 1})
				s.withdraw(httpapi.Withdrawal{Before: counted.Time}, httpapi.Withdrawn{Waiting: 2, Running: 1})
				p.wantFinished(6)
				p.wantRepeats(0)
			})
		})
	}
}

func TestWorkerThatIsOffDropsWithdrawnJobsWhenItReturns(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "10", 1, time.Second)
		w, s := p.workers[0], p.senders[0]
		w.stopEach()
		p.submit(3)
		time.Sleep(2 * time.Second)
		w.stop()
		p.submit(2)
		done := s.withdraw(httpapi.Withdrawal{}, httpapi.Withdrawn{Unsent: 2, Deferred: 3})
		if len(done.Notes) != 1 || !strings.Contains(done.Notes[0], "when it returns") {
			t.Errorf("the notes are %q", done.Notes)
		}
		s.stop()
		s.start()
		time.Sleep(time.Minute)
		p.submit(1)
		w.start()
		time.Sleep(3 * time.Second)
		w.startEach()
		p.wantFinished(1)
	})
}

func TestWithdrawalFindsJobsWhoseReceiptsARestartHasForgotten(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 20*time.Second)
		s := p.senders[0]
		p.submit(4)
		time.Sleep(2 * time.Second)
		_, err := s.localClient().Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseCollector, Name: "w1"})
		p.must(err)
		s.stop()
		s.start()
		s.withdraw(httpapi.Withdrawal{}, httpapi.Withdrawn{Unsent: 3, Running: 1})
		p.wantFinished(1)
	})
}

func TestWithdrawalLeavesAFailedJobThatARestartHasForgotten(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0)
		s := p.senders[0]
		p.failJobs(1)
		_, err := s.localClient().Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseCollector, Name: "w1"})
		p.must(err)
		s.stop()
		s.start()
		s.withdraw(httpapi.Withdrawal{}, httpapi.Withdrawn{Failed: 1})
		s.withdraw(httpapi.Withdrawal{}, httpapi.Withdrawn{Failed: 1}) // the sender still has its copy
		if got := p.deadLetters(); got != 1 {
			t.Errorf("the worker has %d dead letters", got)
		}
	})
}

func TestWithdrawalTakesRetriesAndLeavesFailedJobs(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0)
		p.setOption("acknowledge: processed, worker: false")
		p.failJobs(1)
		w := p.workers[0]
		w.setJobTime(-1)
		p.submit(2)
		time.Sleep(5 * time.Second)
		p.senders[0].withdraw(httpapi.Withdrawal{Name: "*[01]"}, httpapi.Withdrawn{Waiting: 1, Failed: 1})
		time.Sleep(time.Minute)
		if retries := w.inboxes.Statuses()[0].Consumer.Retries; retries.Files != 1 {
			t.Errorf("the inbox reports the retries %+v", retries)
		}
		w.setJobTime(0)
		time.Sleep(5 * time.Minute)
		if p.finished() != 1 || p.deadLetters() != 1 {
			t.Errorf("%d results and %d dead letters", p.finished(), p.deadLetters())
		}
	})
}

func TestWithdrawalCoversTheBacklogOfACopiedDirectory(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newCopyingPool(t, time.Minute)
		s := p.senders[0]
		for i := range 4 {
			p.submitFilm(jobName(i))
		}
		s.awaitOutbox("the first job", func(s httpapi.Spool) bool { return s.Retained.Files == 1 })
		time.Sleep(5 * time.Second)
		s.withdraw(httpapi.Withdrawal{DryRun: true}, httpapi.Withdrawn{Unsent: 3, Running: 1})
		s.withdraw(httpapi.Withdrawal{}, httpapi.Withdrawn{Unsent: 3, Running: 1})
		s.stop()
		s.start()
		time.Sleep(5 * time.Minute)
		s.awaitOutbox("the account", func(s httpapi.Spool) bool { return s.Account.Delivered == 1 && s.Account.LeftOut == 3 })
		if p.finished() != 1 {
			t.Errorf("%d jobs have run", p.finished())
		}
	})
}
