package node

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

// These tests check what a sender's record of a job does for any kind of worker.

func (r *resident) restart() {
	r.stop()
	r.start()
	time.Sleep(2 * time.Second)
}

// hasJobAlarm reports whether the node is critical because of failed jobs.
func (r *resident) hasJobAlarm() bool {
	return slices.ContainsFunc(r.outboxes.Statuses()[0].Issues, func(issue health.Issue) bool {
		return issue.Code == spool.CodeDeadLetters && issue.Status == spool.StatusStuck
	})
}

func TestFailureOfADepartedWorkerIsCriticalThroughRestarts(t *testing.T) {
	tier.Quick(t, "Every job ends")
	t.Parallel()
	for _, remedy := range []string{"retry", "remove"} {
		simnet.Run(t, remedy, func(t *testing.T) {
			p := newLimitedPool(t, "auto", 1, time.Second, time.Second)
			s := p.senders[0]
			p.workers[0].setSendsErrors(true)
			p.workers[1].unlist()
			p.failJobs(1)
			if !s.hasJobAlarm() {
				t.Error("the sender is not critical beside a job that has failed at a listed worker")
			}
			p.workers[0].kill()
			p.workers[0].unlist()
			p.workers[1].list()
			for range 2 {
				time.Sleep(3 * time.Minute)
				failed := s.failed(httpapi.DeadFilter{})
				hasText := len(failed) == 1 && strings.Contains(failed[0].Reason, "the job has failed") && failed[0].Attempts == 5
				if !hasText || !s.hasJobAlarm() || p.finished() > 0 {
					t.Fatalf("alarm: %t, runs: %d, list: %+v", s.hasJobAlarm(), p.finished(), failed)
				}
				if got := s.awaitProcessed(nil); got.Outcome != httpapi.WaitFailed {
					t.Errorf("the wait has ended with %+v", got)
				}
				s.restart()
			}

			change, runs := s.localClient().RetryFailed, 1
			if remedy == "remove" {
				change, runs = s.localClient().RemoveFailed, 0
			}
			done, err := change(t.Context(), httpapi.DeadFilter{})
			p.wantChanged(done, err, 1, 0)
			p.wantFinished(runs)
			if left := s.files("out/.relay/jobs/*"); s.hasJobAlarm() || len(left) > 0 {
				t.Errorf("alarm: %t, records: %q", s.hasJobAlarm(), left)
			}
		})
	}
}

// The record of the failure is still on disk while the retried job waits.
func TestRetriedJobDoesNotFailAgainAtARestart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "auto", 1, time.Second)
		s, w := p.senders[0], p.workers[0]
		p.failJobs(1)
		w.unlist()
		done, err := s.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{})
		p.wantChanged(done, err, 1, 0)
		s.restart()
		w.list()
		p.wantFinished(1)
		if n := p.deadLetters(); n > 0 {
			t.Errorf("the returning worker keeps %d dead letters", n)
		}
	})
}

func TestCountOfLostRunsSurvivesRestarts(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "auto", 1, time.Hour, time.Hour, time.Hour, time.Hour)
		s := p.senders[0]
		for _, w := range p.workers {
			w.unlist()
		}
		p.submit(1)
		for _, w := range p.workers {
			w.list()
			nodetest.Within(t, time.Minute, "the job", func() (bool, string) { return w.held() == 1, w.name })
			time.Sleep(2 * time.Second)
			w.kill()
			w.unlist()
			time.Sleep(time.Second)
			s.restart()
		}
		if failed := s.failed(httpapi.DeadFilter{}); len(failed) != 1 || failed[0].Code != "workers-lost" || !s.hasJobAlarm() {
			t.Errorf("alarm: %t, list: %+v", s.hasJobAlarm(), failed)
		}
	})
}

func TestSuccessfulJobsWriteNoRecord(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "10", 1, time.Second, 10*time.Second)
		p.submit(20)
		p.wantFinished(20)
		s := p.senders[0]
		if dirs := slices.Concat(s.files("out/.relay/jobs"), s.files("out/.relay/deletions")); len(dirs) > 0 || p.moves() == 0 {
			t.Errorf("after %d moves, the outbox has %q", p.moves(), dirs)
		}
	})
}

func TestWorkerDeletesItsOldJobsAfterItsReturn(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "3", 1, time.Second, time.Second)
		s, laptop := p.senders[0], p.workers[0]
		p.workers[1].unlist()
		laptop.stopEach()
		p.submit(1)
		nodetest.Within(t, time.Minute, "the job", func() (bool, string) { return laptop.held() == 1, "" })
		laptop.stop()
		laptop.unlist()
		p.workers[1].list()
		p.wantFinished(1)
		time.Sleep(time.Hour)
		s.restart()

		laptop.start()
		laptop.list()
		time.Sleep(2 * time.Second)
		if left := s.files("out/.relay/deletions/*"); laptop.held() > 0 || len(left) > 0 {
			t.Errorf("the worker has %d jobs, and the sender has %q", laptop.held(), left)
		}
	})
}

func TestDepartedWorkerKeepsAJobThatIsDamagedAtItsSender(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "3", 1, time.Second)
		s, w := p.senders[0], p.workers[0]
		p.submit(1)
		p.wantFinished(1)
		w.setJobTime(time.Hour)
		p.submit(2)
		nodetest.Within(t, time.Minute, "the jobs", func() (bool, string) { return w.held() == 2, "" })
		time.Sleep(time.Second)
		p.must(os.WriteFile(s.files("out/.relay/queues/*/*" + jobName(2))[0], []byte("damaged!"), 0o600))
		w.unlist()
		time.Sleep(time.Minute)
		w.list()
		time.Sleep(time.Minute)
		if kept := w.files("in/" + jobName(2)); len(kept) != 1 {
			t.Errorf("the only good copy is gone; the worker has %q", w.files("in/*"))
		}
	})
}

func TestCancelledJobGetsNoRetry(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func(*pool){
		"it fails":            func(*pool) {},
		"the sender restarts": func(p *pool) { p.senders[0].restart() },
		"the worker leaves while the sender is down": func(p *pool) {
			p.workers[0].kill()
			p.editTable(p.workers[0].tableLine(), "")
		},
		"the worker is lost": func(p *pool) { p.workers[0].kill() },
	} {
		simnet.Run(t, name, func(t *testing.T) {
			p := newLimitedPool(t, "auto", 1, -time.Minute, time.Second)
			s := p.senders[0]
			p.workers[1].unlist()
			p.submit(1)
			time.Sleep(5 * time.Second)
			s.withdraw(httpapi.Withdrawal{}, httpapi.Withdrawn{Running: 1})
			p.workers[1].list()
			interrupt(p)
			p.awaitEmpty(5 * time.Minute)
			time.Sleep(10 * time.Minute)
			if attempts := p.attemptsOf(jobName(0)); len(attempts) != 1 || p.deadLetters() > 0 {
				t.Errorf("the job has run on %q, and has left %d dead letters", attempts, p.deadLetters())
			}
		})
	}
}

func TestFailedJobsAreCompleteRightAfterARestart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const jobs = 60
		p := newPool(t, 1, 0)
		p.failJobs(jobs)
		s := p.senders[0]
		p.workers[0].kill()
		p.workers[0].unlist()
		time.Sleep(3 * time.Minute)
		s.stop()
		s.start()
		if files := s.failed(httpapi.DeadFilter{}); len(files) != jobs {
			t.Errorf("the sender lists %d failed jobs", len(files))
		}
	})
}
