package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// awaitProcessed returns the last state of the only directory after a wait that requires outcomes. progress may be nil.
func (r *resident) awaitProcessed(progress func(httpapi.WaitedDirectory)) httpapi.WaitedDirectory {
	r.world.t.Helper()
	return r.waitWith(httpapi.Wait{Processed: new(true)}, progress)
}

func (r *resident) waitWith(req httpapi.Wait, progress func(httpapi.WaitedDirectory)) httpapi.WaitedDirectory {
	r.world.t.Helper()
	ctx, cancel := context.WithTimeout(r.world.t.Context(), 20*time.Minute)
	defer cancel()
	state, err := r.localClient().Wait(ctx, req, func(state httpapi.Waited) {
		if progress != nil {
			progress(state.Directories[0])
		}
	})
	r.world.must(err)
	return state.Directories[0]
}

// lastEvent returns when a job last began or ended.
func (p *pool) lastEvent() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log[len(p.log)-1].at
}

func TestWaitReturnsWithinTwoSecondsOfTheLastResult(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *pool{
		"workers": func(t *testing.T) *pool { return newPool(t, 1, 40*time.Second, 40*time.Second) },
		"copied":  func(t *testing.T) *pool { return newCopyingPool(t, 40*time.Second, 40*time.Second) },
		"processed": func(t *testing.T) *pool {
			p := newPool(t, 1, 40*time.Second)
			p.setOption("acknowledge: processed, worker: false")
			return p
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				p := start(t)
				p.submit(3)
				var underWay httpapi.Jobs
				got := p.senders[0].waitWith(httpapi.Wait{}, func(d httpapi.WaitedDirectory) {
					if d.Account.Jobs.Done == 2 && underWay.PerS == 0 {
						underWay = d.Account.Jobs
					}
				})
				if got.Outcome != httpapi.WaitDelivered || p.finished() != 3 || got.Account.Jobs != (httpapi.Jobs{Done: 3}) {
					t.Fatalf("after %d results: %+v", p.finished(), got)
				}
				if lag := time.Since(p.lastEvent()); lag > 2*time.Second {
					t.Errorf("the wait has returned %s after the last result", lag)
				}
				if underWay.ToGo != 1 || underWay.LeftS < 15 || underWay.LeftS > 60 {
					t.Errorf("the progress was %+v", underWay)
				}
			})
		})
	}
}

func TestWaitOutlastsAFailureAndIgnoresLaterFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0)
		p.failJobs(1)
		p.workers[0].setJobTime(20 * time.Second)
		p.submit(2)
		var isSubmitted atomic.Bool
		got := p.senders[0].awaitProcessed(func(d httpapi.WaitedDirectory) {
			if d.Account.Jobs.Done == 1 && !isSubmitted.Swap(true) {
				p.submit(1)
			}
		})
		if got.Outcome != httpapi.WaitFailed || p.finished() != 2 || got.Account.Jobs.Failed != 1 || got.Account.Jobs.ToGo != 1 {
			t.Errorf("after %d results: %+v", p.finished(), got)
		}
	})
}

func TestWaitFollowsARetryAtTheWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0)
		p.failJobs(1)
		time.Sleep(time.Minute)
		p.Host("w1").SetDelay(50 * time.Millisecond)
		done, err := p.workers[0].localClient().RetryDeadAll(t.Context(), httpapi.DeadFilter{})
		p.wantChanged(done, err, 1, 0)
		if got := p.senders[0].awaitProcessed(nil); got.Outcome != httpapi.WaitDelivered || p.finished() != 1 {
			t.Errorf("got %+v", got)
		}
	})
}

func TestWaitFailsIfAJobIsDiscarded(t *testing.T) {
	t.Parallel()
	for name, discard := range map[string]func(*pool){
		"withdrawn": func(p *pool) {
			p.senders[0].withdraw(httpapi.Withdrawal{}, httpapi.Withdrawn{Running: 1, Failed: 1, Waiting: 1})
			done, err := p.senders[0].localClient().RetryFailed(p.t.Context(), httpapi.DeadFilter{})
			p.wantChanged(done, err, 1, 0)
		},
		"removed at the worker": func(p *pool) {
			done, err := p.workers[0].localClient().RemoveDeadAll(p.t.Context(), httpapi.DeadFilter{})
			p.wantChanged(done, err, 1, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				p := newPool(t, 1, 0)
				p.setOption("acknowledge: processed, worker: false")
				p.failJobs(1)
				p.workers[0].setJobTime(10 * time.Second)
				p.submit(2)
				states := 0
				got := p.senders[0].awaitProcessed(func(httpapi.WaitedDirectory) {
					states++
					if states == 5 {
						discard(p)
					}
				})
				if got.Outcome != httpapi.WaitFailed || got.Account.Jobs != (httpapi.Jobs{Done: 2}) {
					t.Errorf("got %+v", got)
				}
			})
		})
	}
}

func TestWaitForOutcomesNeedsAnInboxThatReportsThem(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0)
		p.setOption("acknowledge: published")
		p.submit(1)
		if got := p.senders[0].waitWith(httpapi.Wait{}, nil); got.Outcome != httpapi.WaitDelivered || got.Processing != nil {
			t.Errorf("by default, got %+v", got)
		}
		got := p.senders[0].awaitProcessed(nil)
		if got.Outcome != httpapi.WaitFailed || !strings.Contains(got.Reason, "reports outcomes") {
			t.Errorf("got %+v", got)
		}
	})
}

func TestWaitFailsBesideAJobThatHasFailedBeforeARestart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newCopyingPool(t, 0)
		p.failJobs(1)
		sender := p.senders[0]
		if got := sender.waitWith(httpapi.Wait{Processed: new(false)}, nil); got.Outcome != httpapi.WaitDelivered {
			t.Errorf("the wait for the delivery alone has returned %+v", got)
		}
		sender.stop()
		sender.start()
		if got := sender.waitWith(httpapi.Wait{}, nil); got.Outcome != httpapi.WaitFailed || got.Account.Jobs.Failed != 1 {
			t.Errorf("got %+v", got)
		}
	})
}

func TestCancelledFileIsLackingWhileItIsInTheDirectory(t *testing.T) {
	t.Parallel()
	for name, repair := range map[string]func(p *pool, file string){
		"deleted":   func(p *pool, file string) { p.must(os.Remove(filepath.Join(p.senders[0].dir, "out", file))) },
		"corrected": func(p *pool, file string) { mustDrop(p.t, p.senders[0].dir, file, "corrected") },
		"resent": func(p *pool, file string) {
			done, err := p.senders[0].operatorClient().Resend(p.t.Context(), httpapi.Resend{Since: time.Unix(1, 0), Unfinished: true}, nil)
			if err != nil || !slices.Equal(done.Sample, []string{file}) {
				p.t.Errorf("the resend has returned %+v, %v", done, err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				p := newCopyingPool(t, time.Minute)
				sender := p.senders[0]
				p.submit(2)
				time.Sleep(20 * time.Second)
				sender.withdraw(httpapi.Withdrawal{}, httpapi.Withdrawn{Running: 1, Waiting: 1})
				got := sender.waitWith(httpapi.Wait{}, nil)
				if len(got.Lacking) != 1 || got.Lacking[0].Entries != 1 || !strings.Contains(got.Lacking[0].Remedy, "--unfinished") {
					t.Fatalf("after the cancel, got %+v", got)
				}
				repair(p, got.Lacking[0].Sample)
				if got := sender.waitWith(httpapi.Wait{}, nil); got.Outcome != httpapi.WaitDelivered || len(got.Lacking) > 0 {
					t.Errorf("got %+v", got)
				}
			})
		})
	}
}
