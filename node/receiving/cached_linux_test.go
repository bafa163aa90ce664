package receiving

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const senderPatience = 90 * time.Second

func TestOldJobAsksBeforeItRuns(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("a", "b")
		pass(benchJobTime)
		_, err := b.role.worker.Inspect([]string{b.key("b")}) // the end of a held request
		b.must(err)
		pass(moment)
		b.wantRuns("a")
		b.wantAsking(1)
		b.wantState("b", spool.ProcessingPending)
		pass(moment)
		b.wantRuns("a", "b")
		b.wantAsking(0)

		b.restart()
		b.wantRuns("a", "b")
		if job := b.act(spool.JobExplain, "b"); job.State != spool.ProcessingPending {
			t.Errorf("a job that asks is %s", job.State)
		}
		pass(moment)
		b.wantRuns("a", "b", "b")
	})
}

func TestGoneSenderDelaysOnlyOneJob(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("a", "b")
		b.restart()
		pass(senderPatience + benchJobTime + moment)
		if b.wantAsking(0); len(b.runs) != 3 {
			t.Errorf("the commands ran for %q", b.runs)
		}
	})
}

func TestFilesThatNoSenderRetainsDoNotAsk(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("a", "b")
		b.role.endpoint().Settle(b.outbox, []spool.Watermark{{Epoch: 7, Seq: 1}})
		b.keys["curl"] = "any key"
		b.upload("c", "curl")
		pass(3 * benchJobTime)
		b.wantRuns("a", "b", "c", "curl")
	})
}

func TestSenderDeletesAJobInAnyState(t *testing.T) {
	for _, action := range []spool.WorkerAction{spool.WorkerRemove, spool.JobDiscard} {
		for _, c := range []struct {
			state, name string
			after       time.Duration
		}{
			{"unread", "job", 0},
			{"asking", "job", 0},
			{"running", "job", 0},
			{"exiting with 0", "polite", 0},
			{"awaiting a retry", "fail", benchJobTime},
			{"dead", "bad", benchJobTime},
			{"with a result", "job", benchJobTime},
		} {
			t.Run(string(action)+" "+c.state, func(t *testing.T) {
				testWork(t, withOutbox(t), func(t *testing.T, b *workBench) {
					if c.state == "unread" {
						b.endRun()
					}
					b.upload(c.name)
					pass(c.after)
					if c.state == "asking" {
						b.restart()
					}
					runs := slices.Clone(b.runs)
					result := filepath.Join(b.cfg.Out, c.name)
					if job := b.act(action, c.name); job.State != spool.ProcessingUnknown || len(b.dropped) != 1 {
						t.Fatalf("the job is %s, and the results of %d jobs are dropped", job.State, len(b.dropped))
					}
					if hadResult := os.Remove(result) == nil; hadResult != (c.state == "with a result") {
						t.Errorf("a result existed: %v", hadResult)
					}
					pass(2 * senderPatience)
					b.wantRuns(runs...)
					b.wantEmptyJournal()
					if serving, _ := b.role.each.watch.Serving(); c.after == 0 && serving.Streak.Files > 0 {
						t.Errorf("the deletion counts as a failure: %+v", serving.Streak)
					}
					if c.state != "unread" {
						b.upload(c.name)
						b.wantRuns(append(runs, c.name)...)
					}
				})
			})
		}
	}
}

func TestDeletionIsNotConfirmedWhileItsCommandRuns(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("deaf")
		if _, err := b.role.worker.Act(spool.WorkerRemove, []string{b.key("deaf")}); !errors.Is(err, errStillEnding) {
			t.Errorf("got %v", err)
		}
		pass(benchJobTime)
		b.wantState("deaf", spool.ProcessingUnknown)
	})
}

func TestCancelTakesOnlyAJobThatHasNotBegun(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("a")
		if job := b.act(spool.JobCancel, "a"); job.State != spool.ProcessingRunning {
			t.Errorf("the running job is %s", job.State)
		}
		b.restart()
		if job := b.act(spool.JobCancel, "a"); job.State != spool.ProcessingUnknown || len(b.dropped) != 1 {
			t.Errorf("the asking job is %s, and %d deletions are complete", job.State, len(b.dropped))
		}
		pass(2 * senderPatience)
		b.wantRuns("a")
	})
}

func TestProgressCountsTheRunsOfAJob(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("fail")
		pass(benchJobTime)
		job := b.act(spool.JobProgress, "fail")
		want := spool.Failure{Code: "exit-1", Attempts: 1, Cause: "exit code 1: output", Output: "output"}
		if job.Failure != want || !job.AwaitsRetry || job.RetryIn < 10*time.Second || job.State != spool.ProcessingPending {
			t.Errorf("after the failure: %+v", job)
		}
		pass(job.RetryIn + moment)
		if job = b.act(spool.JobProgress, "fail"); job.AwaitsRetry || job.State != spool.ProcessingRunning {
			t.Errorf("during the retry: %+v", job)
		}
		b.endRun()
		if job = b.act(spool.JobProgress, "fail"); job.Failure != want || job.Interrupted != 1 {
			t.Errorf("after the stop: %+v", job)
		}
	})
}

func TestProgressHidesTheOutputWithoutSendErrors(t *testing.T) {
	testWork(t, func(cfg *each.Config) { cfg.SendErrors = false }, func(t *testing.T, b *workBench) {
		b.upload("fail")
		pass(benchJobTime)
		if job := b.act(spool.JobProgress, "fail"); job.Failure != (spool.Failure{Code: "exit-1", Attempts: 1}) {
			t.Errorf("got %+v", job)
		}
	})
}

func TestWorkerTellsItsErrorsToMembersAndWorkersButNotToSites(t *testing.T) {
	const node = "0123456789abcdef"
	testWork(t, func(cfg *each.Config) { cfg.SendErrors = false }, func(t *testing.T, b *workBench) {
		for from, want := range map[spool.Sender]bool{
			{Proof: spool.ProofMember}: true,
			{Proof: spool.ProofToken, Name: fsm.WorkerName("first-pool", node), Node: node}: true,
			{Proof: spool.ProofToken, Name: "shop-1", Node: node}:                           false,
			{Proof: spool.ProofToken, Name: "shop-"}:                                        false,
			{Proof: spool.ProofNone}:                                                        false,
		} {
			if got := (&jobs{role: b.role}).mayReadErrors(from); got != want {
				t.Errorf("%+v: got %t", from, got)
			}
		}
	})
}

func TestStopDoesNotInterruptAJobThatOnlyAsks(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("a")
		b.restart()
		b.endRun()
		if job := b.act(spool.JobProgress, "a"); job.Interrupted != 0 || job.Failure.Attempts != 0 {
			t.Errorf("got %+v", job)
		}
	})
}

func TestIsolatedJobRunsAloneAndIsAnnounced(t *testing.T) {
	testWork(t, func(cfg *each.Config) { cfg.Parallel = 3 }, func(t *testing.T, b *workBench) {
		b.upload("a")
		b.act(spool.JobIsolate, "poison")
		b.upload("poison", "b")
		pass(benchJobTime - 10*time.Second)
		if job := b.act(spool.JobProgress, "poison"); job.State != spool.ProcessingPending {
			t.Errorf("before its turn, the job is %s", job.State)
		}
		pass(6 * time.Second)
		b.wantRuns("a")
		b.wantAsking(1)
		if job := b.act(spool.JobProgress, "poison"); job.State != spool.ProcessingRunning {
			t.Errorf("the announced job is %s", job.State)
		}
		pass(100 * time.Millisecond)
		b.wantRuns("a")
		pass(200 * time.Millisecond)
		b.wantRuns("a", "poison")
		pass(benchJobTime - moment)
		b.wantState("b", spool.ProcessingPending)
		pass(2 * moment)
		b.wantRuns("a", "poison", "b")
	})
}

// crash restarts the worker with the journal that it had while it was running.
func (b *workBench) crash(input string, try string, hasBegun bool) {
	b.t.Helper()
	work := b.journalFiles("try/*/[^.]*")[0]
	b.stop()
	work = filepath.Join(b.cfg.Inbox, ".relay/each/try", try, filepath.Base(work))
	b.must(os.MkdirAll(work, 0o700))
	b.must(os.Rename(filepath.Join(b.cfg.Inbox, input), filepath.Join(work, input)))
	if hasBegun {
		tag := input + spool.TrackingTag + string(trackingIDs(b.key(input))[0])
		b.must(os.Symlink(tag, filepath.Join(filepath.Dir(work), ".tag."+filepath.Base(work))))
	}
	b.start()
}

func TestKillUsesNoAttemptButEndsAJobThatCausesIt(t *testing.T) {
	testWork(t, func(cfg *each.Config) { cfg.Tries = 1 }, func(t *testing.T, b *workBench) {
		b.upload("a")
		b.crash("a", "1", false) // a job that has not begun is no suspect
		for range 4 {
			b.crash("a", "1", true)
			pass(time.Minute / 10)
			b.wantState("a", spool.ProcessingPending)
		}
		b.crash("a", "1", true)
		b.wantState("a", spool.ProcessingFailed)
	})
}

func TestJobRunsAloneAfterItsSecondCrash(t *testing.T) {
	testWork(t, func(cfg *each.Config) { cfg.Parallel = 2 }, func(t *testing.T, b *workBench) {
		b.upload("a")
		b.crash("a", "1", true)
		b.wantState("a", spool.ProcessingPending)
		pass(moment)
		b.crash("a", "1", true)
		b.wantState("a", spool.ProcessingPending)
		b.upload("b")
		pass(benchJobTime / 2)
		b.wantRuns("a", "a", "a")
	})
}

func TestJobThatACleanerHasDeletedIsNotProcessed(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("fail", "unread")
		b.must(os.Remove(filepath.Join(b.cfg.Inbox, "unread")))
		b.wantState("unread", spool.ProcessingUnknown)
		pass(benchJobTime)
		b.must(os.Remove(b.journalFiles("later/*/fail")[0]))
		pass(2 * time.Minute)
		b.wantState("fail", spool.ProcessingUnknown)
		b.upload("unread")
		b.wantRuns("fail", "unread")
	})
}

func TestRecordOfAProcessedJobOutlastsARestart(t *testing.T) {
	testWork(t, withOutbox(t), func(t *testing.T, b *workBench) {
		b.upload("a")
		pass(benchJobTime)
		b.wantState("a", spool.ProcessingPending)
		b.must(os.Remove(filepath.Join(b.cfg.Out, "a")))
		pass(moment)
		b.wantState("a", spool.ProcessingDone)
		b.restart()
		b.wantState("a", spool.ProcessingDone)

		b.must(os.Remove(b.journalFiles("done")[0])) // as in a directory that 0.11.0 has written
		b.restart()
		b.wantState("a", spool.ProcessingUnknown)
	})
}

// A stopping worker would leave before its sender knows the outcome.
func TestJobIsCountedWhileItsResultLeaves(t *testing.T) {
	testWork(t, withOutbox(t), func(t *testing.T, b *workBench) {
		b.upload("a")
		pass(benchJobTime)
		if jobs, err := b.role.countJobs("node"); err != nil || jobs.Sending != 1 {
			t.Errorf("got %+v, %v", jobs, err)
		}
	})
}

func TestOutcomeIsUnconfirmedUntilItsRelease(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		want := func(when string, unreleased int) {
			t.Helper()
			if jobs, err := (&Inboxes{roles: []*role{b.role}}).Jobs(); err != nil || jobs != (Jobs{Unreleased: unreleased}) {
				t.Errorf("%s: %+v, %v", when, jobs, err)
			}
		}
		b.upload("a")
		pass(benchJobTime)
		b.wantState("a", spool.ProcessingDone)
		b.keys["other outbox"] = spool.ID{Spool: spool.NewSpoolID(), Epoch: 1, Seq: 1}.String()
		b.act(spool.JobRelease, "other outbox")
		want("after the response", 1)
		b.keys["outbox"] = spool.ID{Spool: b.outbox, Epoch: 1, Seq: 1}.String()
		b.act(spool.JobRelease, "outbox")
		want("after the release", 0)

		b.upload("bad")
		pass(benchJobTime)
		b.act(spool.JobProgress, "bad")
		want("after the failure", 1)
		pass(ReportTime)
		b.wantState("bad", spool.ProcessingFailed)
		want("without a release", 0)
	})
}

func (b *workBench) wantAlarm(when string, isAlarm bool) {
	b.t.Helper()
	b.role.refreshEach()
	var causes string
	for _, issue := range b.role.each.status.Load().issues(b.role.subject(), "in") {
		causes += issue.Cause
	}
	if strings.Contains(causes, causeDeadLetters) != isAlarm {
		b.t.Errorf("%s, the issues are %q", when, causes)
	}
}

func TestDeadLetterRaisesAnAlarmOnlyIfItsSenderLeavesIt(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("bad")
		pass(benchJobTime)
		b.wantAlarm("after the failure", false)
		pass(deadLetterDelay)
		b.wantAlarm("later", true)
		b.restart()
		b.wantAlarm("after a start", false)
		pass(deadLetterDelay)
		b.wantAlarm("later", true)
	})
}

func TestResultOfAnEarlierPoolRaisesAnAlarmOnlyWhileItsSenderAsks(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		b.upload("bad.result")
		pass(benchJobTime + deadLetterDelay)
		b.wantAlarm("without a query", false)
		b.wantState("bad.result", spool.ProcessingFailed)
		b.wantAlarm("after a query", true)
		pass(time.Hour)
		b.wantAlarm("when the sender has gone", false)
	})
}

func TestFileThatNoSenderRetainsMakesTheWorkerDurableFirst(t *testing.T) {
	testWork(t, nil, func(t *testing.T, b *workBench) {
		catchUps, fault := 0, errors.New("the disk has failed")
		b.role.syncs = disk.NewDeferral(func() error {
			catchUps++
			return fault
		})
		b.upload("a")
		if catchUps > 0 {
			t.Error("a retained job has caused a sync")
		}
		if _, err := b.role.endpoint().Begin(spool.Arrival{Name: "curl"}); !errors.Is(err, fault) {
			t.Errorf("an upload without a sync gives %v", err)
		}
		fault = nil
		b.keys["curl"] = "any key"
		b.upload("curl", "b")
		if catchUps != 2 {
			t.Errorf("the worker has tried %d syncs, want 2", catchUps)
		}
	})
}
