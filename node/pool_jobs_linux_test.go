package node

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func (r *resident) listJobs() httpapi.JobList {
	r.world.t.Helper()
	list, err := r.operatorClient().Jobs(r.world.t.Context(), "", httpapi.DefaultJobsTimeout)
	r.world.must(err)
	return list
}

func TestSenderListsOnlyItsOwnRunningJobs(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 2, time.Minute)
		p.workers[0].setSlots(2)
		for range 8 { // the first sender has the even numbers
			p.submit(1)
			time.Sleep(2 * time.Second)
		}
		time.Sleep(time.Minute)
		list := p.senders[0].listJobs()
		host, _ := os.Hostname()
		if len(list.Running) != 1 || list.Waiting != 2 || list.Done != 1 || list.Failed != 0 || list.LeftS == 0 || list.Unknown != nil {
			t.Fatalf("got %+v", list)
		}
		job := list.Running[0]
		isAtWorker := job.Worker == "w1" && job.Cluster == "work" && job.Host == host
		if job.Name != jobName(2) || !isAtWorker || job.Attempt != 1 || job.RunningS < 14 || job.RunningS > 17 {
			t.Errorf("got %+v", job)
		}
		for _, timeout := range []time.Duration{0, time.Minute} {
			if _, err := p.senders[0].localClient().Jobs(t.Context(), "", timeout); !errors.Is(err, httpapi.ErrBadQuery) {
				t.Errorf("with a timeout of %s: %v", timeout, err)
			}
		}
	})
}

func TestJobsAreListedInTwoSecondsAlthoughAWorkerHangs(t *testing.T) {
	t.Parallel()
	workers := tier.Sample(t, 10, 100)
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "1", 1, slices.Repeat([]time.Duration{time.Hour}, workers)...)
		p.submit(workers + 5)
		time.Sleep(10 * time.Second)
		p.Isolate("w7")
		began := time.Now()
		list := p.senders[0].listJobs()
		t.Logf("%d workers took %s", workers, time.Since(began))
		if took := time.Since(began); took >= 2*time.Second || len(list.Running) != workers-1 || list.Waiting != 5 {
			t.Errorf("after %s, %d jobs are running and %d are waiting", took, len(list.Running), list.Waiting)
		}
		if u := list.Unknown; len(u) != 1 || u[0].Worker != "w7" || u[0].Jobs != 1 || !strings.HasPrefix(u[0].Reason, "does not respond") {
			t.Errorf("the unknown jobs are %+v", u)
		}
		p.Heal()
	})
}

func TestJobsWaitForThePoolsFirstWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		f := newFarm(t, "hub")
		f.submit(3)
		time.Sleep(10 * time.Second)
		if list := f.hub.listJobs(); list.Waiting != 3 || len(list.Running) > 0 {
			t.Errorf("got %+v", list)
		}
	})
}

func TestWaitShowsTheFirstFailedAttemptAtOnce(t *testing.T) {
	t.Parallel()
	for _, option := range []string{"worker: true, max_unfinished: auto", "worker: true", "acknowledge: processed, worker: false"} {
		simnet.Run(t, option, func(t *testing.T) {
			p := newPool(t, 1, -2*time.Second)
			p.setOption(option)
			p.workers[0].setSendsErrors(true)
			p.submit(1)
			ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second) // the second attempt is due after 16 s
			defer cancel()
			var first httpapi.FailedAttempt
			_, _ = p.senders[0].localClient().Wait(ctx, httpapi.Wait{Processed: new(true)}, func(state httpapi.Waited) {
				if f := state.Directories[0].Processing.FirstFailure; f != nil {
					first = *f
					cancel()
				}
			})
			if first.Name != jobName(0) || first.Attempt != 1 || !strings.Contains(first.Reason, "the job has failed") {
				t.Errorf("got %+v", first)
			}
		})
	}
}

func TestWaitShowsAJobThatHasJustFailed(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0)
		p.failJobs(1)
		p.workers[0].setJobTime(20 * time.Second)
		for _, isRecent := range []bool{true, false} {
			p.submit(1)
			first := p.senders[0].awaitProcessed(nil).Processing.FirstFailure
			if (first != nil) != isRecent || (isRecent && first.Attempt != 5) {
				t.Errorf("got %+v", first)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestCancelEndsTheRunningAttempts(t *testing.T) {
	t.Parallel()
	for _, option := range []string{"worker: true", "acknowledge: processed, worker: false"} {
		simnet.Run(t, option, func(t *testing.T) {
			p := newPool(t, 1, time.Minute)
			p.setOption(option)
			p.workers[0].setSlots(3)
			p.submit(5)
			time.Sleep(5 * time.Second)
			s := p.senders[0]
			for _, c := range []struct {
				req              httpapi.Withdrawal
				stopped, waiting int
			}{
				{httpapi.Withdrawal{DryRun: true}, 3, 2},
				{httpapi.Withdrawal{Name: "*[013]"}, 2, 1},
			} {
				c.req.Running = true
				if got := s.withdraw(c.req, httpapi.Withdrawn{Waiting: c.waiting}); got.Stopped != c.stopped || len(got.Notes) > 0 {
					t.Fatalf("%+v: got %+v", c.req, got)
				}
			}
			time.Sleep(3 * time.Second)
			if list := s.listJobs(); len(list.Running) != 2 || list.Running[0].Name != jobName(2) || list.Running[1].Name != jobName(4) {
				t.Errorf("got %+v", list)
			}
			p.wantFinished(2)
			if jobs := s.outboxes.Statuses()[0].Account.Jobs; jobs != (httpapi.Jobs{Done: 2}) || p.deadLetters() > 0 {
				t.Errorf("got %+v and %d dead letters", jobs, p.deadLetters())
			}
		})
	}
}

func TestCancelEndsAnAttemptWhoseReceiptARestartHasForgotten(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Minute)
		s := p.senders[0]
		p.submit(2)
		time.Sleep(2 * time.Second)
		_, err := s.localClient().Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseCollector, Name: "w1"})
		p.must(err)
		s.restart()
		if got := s.withdraw(httpapi.Withdrawal{Running: true}, httpapi.Withdrawn{Unsent: 1}); got.Stopped != 1 {
			t.Errorf("got %+v", got)
		}
		time.Sleep(5 * time.Minute)
		p.wantFinished(0)
	})
}

func TestEstimateIgnoresTheTimeOfFailures(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*pool){
		"retried by an operator": func(p *pool) {
			p.workers[0].setSlots(2)
			p.workers[0].setJobTimes(func(job string) time.Duration {
				if job == jobName(0) {
					return 3 * time.Hour // so that jobs are always to go
				}
				return -1
			})
			p.submit(1)
			time.Sleep(5 * time.Second)
			p.submit(10)
			for p.senders[0].outboxes.CountFailed() < 10 {
				time.Sleep(time.Second)
			}
			p.workers[0].setJobTime(5 * time.Second)
			_, err := p.senders[0].localClient().RetryFailed(p.t.Context(), httpapi.DeadFilter{})
			p.must(err)
		},
		"retried by the worker": func(p *pool) {
			p.workers[0].setJobTime(-1)
			p.submit(10)
			time.Sleep(5 * time.Minute)
			p.workers[0].setJobTime(5 * time.Second)
			p.workers[0].setSlots(1) // a restart retries at once
		},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			p := newLimitedPool(t, "auto", 1, 0)
			fail(p)
			p.awaitFinished(4, time.Hour)
			time.Sleep(2 * time.Second)
			if jobs := p.senders[0].outboxes.Statuses()[0].Account.Jobs; jobs.LeftS < 15 || jobs.LeftS > 70 {
				t.Errorf("about 30 s are left, but got %+v", jobs)
			}
		})
	}
}
