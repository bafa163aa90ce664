package receiving

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
)

// printing makes each command print a progress display and then wait. It fails after benchJobTime.
func printing(sendsErrors bool) func(*each.Config) {
	return func(cfg *each.Config) {
		cfg.SendErrors = sendsErrors
		run := cfg.RunCommand
		cfg.RunCommand = func(kill context.Context, a command.Attempt) command.Exit {
			_, _ = a.Stderr.Write([]byte("banner\nframe=1\rframe=2 "))
			return run(kill, a)
		}
	}
}

func TestWatchReportsTheAttemptAndItsFailure(t *testing.T) {
	for name, sendsErrors := range map[string]bool{"with texts": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			testWork(t, printing(sendsErrors), func(t *testing.T, b *workBench) {
				b.upload("fail")
				want := spool.Attempt{Number: 1, Age: moment}
				if sendsErrors {
					want.LastLine = "frame=2 output"
				}
				host, _ := os.Hostname()
				job := b.act(spool.JobWatch, "fail")
				job.Attempt.Age = job.Attempt.Age.Round(moment)
				if job.State != spool.ProcessingRunning || job.Attempt != want || job.Host != host {
					t.Errorf("got %+v", job)
				}

				pass(benchJobTime)
				job = b.act(spool.JobWatch, "fail")
				f := job.Failure
				hasText := strings.Contains(f.Cause+f.Output, "frame")
				if job.Attempt != (spool.Attempt{}) || f.Code != "exit-1" || f.Attempts != 1 || hasText != sendsErrors {
					t.Errorf("got %+v", job)
				}
				b.wantState("fail", spool.ProcessingPending)
				pass(25 * time.Second)
				if job = b.act(spool.JobWatch, "fail"); job.Attempt.Number != 2 {
					t.Errorf("got %+v", job)
				}
			})
		})
	}
}

// The sender may be moving or cancelling the job while an operator looks.
func TestWatchRenewsNoLease(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("a", "b")
		pass(benchJobTime)
		b.act(spool.JobWatch, "b")
		pass(moment)
		b.wantRuns("a")
	})
}

func TestStopEndsOnlyItsJobAndPublishesNothing(t *testing.T) {
	for _, name := range []string{"job", "polite"} {
		t.Run(name, func(t *testing.T) {
			testWork(t, withOutbox(t), func(t *testing.T, b *workBench) {
				b.upload(name, "next")
				b.act(spool.JobStop, "next") // it is not running
				b.act(spool.JobStop, name)
				pass(2 * moment)
				b.wantState(name, spool.ProcessingUnknown)
				b.wantRuns(name, "next")
				if job := b.act(spool.JobWatch, "next"); job.State != spool.ProcessingRunning {
					t.Errorf("the next job is %s", job.State)
				}
				if _, err := os.Stat(b.cfg.Out + "/" + name); err == nil || len(b.journalFiles("stop/*")) > 0 {
					t.Errorf("the result's error is %v, and the orders are %q", err, b.journalFiles("stop/*"))
				}
			})
		})
	}
}
