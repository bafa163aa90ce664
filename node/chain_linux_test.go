package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// chainsToEach end with a stage that keeps its dead letters.
var chainsToEach = []string{"out,out", "processed,processed", "work,out", "results,work,processed,out"}

var allChains = slices.Concat(chainsToEach, []string{"out,work", "work,work"})

// testChains runs a test for each chain. A chain is given as the kinds of its stages.
func testChains(t *testing.T, chains []string, test func(*testing.T, *jobChain)) {
	t.Parallel()
	for _, kinds := range chains {
		t.Run(kinds, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) { test(t, newJobChain(t, strings.Split(kinds, ","))) })
		})
	}
}

func TestRetryAtTheFirstSenderEndsTheFailureOfALaterStage(t *testing.T) {
	tier.Quick(t, "Every job ends")
	testChains(t, allChains, func(t *testing.T, c *jobChain) {
		c.failAtLastStage()
		time.Sleep(time.Minute)
		if status := c.sender.Status(); status.Status == httpapi.StatusOK {
			t.Errorf("the sender has the status %+v", status.Standing)
		}
		c.wantChanged(c.sender.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{}))
		c.wantDone(c.runsAfterRetry(), 1)
	})
}

func TestRetryAtALaterStageEndsTheFailureAtTheFirstSender(t *testing.T) {
	testChains(t, chainsToEach, func(t *testing.T, c *jobChain) {
		c.failAtLastStage()
		time.Sleep(time.Minute)
		c.last().setCommand(false, chainPatience/2)
		c.wantChanged(c.last().localClient().RetryDeadAll(t.Context(), httpapi.DeadFilter{}))
		nodetest.Within(t, chainPatience/2-time.Second, "the end of the failure during the attempt", func() (bool, string) {
			time.Sleep(time.Second)
			return c.sender.outboxes.CountFailed() == 0, ""
		})
		c.wantDone(1, 1)
	})
}

func TestFailureOfALaterStageSurvivesRestarts(t *testing.T) {
	testChains(t, chainsToEach, func(t *testing.T, c *jobChain) {
		c.failAtLastStage()
		c.restartAll()
		c.wantFailure("exit-65")
		c.wantChanged(c.sender.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{}))
		c.stages[0].restart() // before it has acted on its results
		c.wantDone(c.runsAfterRetry(), 1)
	})
}

func TestRetryAtALaterStageCountsIfTheStageBeforeItWasDown(t *testing.T) {
	testChains(t, []string{"out,out"}, func(t *testing.T, c *jobChain) {
		c.failAtLastStage()
		first := c.stages[0]
		first.stopEach()
		first.stop()
		c.wantChanged(c.last().localClient().RetryDeadAll(t.Context(), httpapi.DeadFilter{}))
		time.Sleep(20 * time.Second)
		first.start()
		first.startEach()
		c.wantDone(1, 1)
	})
}

func TestRemovalAtTheFirstSenderEndsTheDeadLetterOfALaterStage(t *testing.T) {
	testChains(t, allChains, func(t *testing.T, c *jobChain) {
		c.failAtLastStage()
		c.wantChanged(c.sender.localClient().RemoveFailed(t.Context(), httpapi.DeadFilter{}))
		c.awaitClean()
		if n := c.last().countSuccesses(); n > 0 {
			t.Errorf("the last stage has succeeded %d times", n)
		}
	})
}

func TestDiscardAtALaterStageFailsTheJob(t *testing.T) {
	testChains(t, chainsToEach, func(t *testing.T, c *jobChain) {
		c.failAtLastStage()
		c.wantChanged(c.last().localClient().RemoveDeadAll(t.Context(), httpapi.DeadFilter{}))
		time.Sleep(chainPatience)
		c.restartAll()
		time.Sleep(time.Minute)
		if got := c.sender.awaitProcessed(nil); got.Outcome != httpapi.WaitFailed || got.Account.Jobs.Done > 0 {
			t.Fatalf("the wait has ended with %+v", got)
		}
		c.wantChanged(c.sender.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{}))
		c.wantDone(2, 1)
	})
}

func TestDroppedResultFailsItsJob(t *testing.T) {
	testChains(t, []string{"out", "work", "out,results"}, func(t *testing.T, c *jobChain) {
		c.archive.stop()
		c.submit()
		time.Sleep(time.Minute)
		_, err := c.last().localClient().DropQueue(t.Context(), httpapi.QueueChange{Queue: "archive@archive"})
		c.sender.world.must(err)
		c.wantFailure("result-discarded")
	})
}

func TestResultThatAnInboxRejectsFailsItsJob(t *testing.T) {
	testChains(t, []string{"out", "processed", "work", "out,out"}, func(t *testing.T, c *jobChain) {
		c.setArchive("1MiB", "1B")
		c.submit()
		c.awaitFailure()
		c.setArchive("1B", "1MiB")
		c.wantChanged(c.sender.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{}))
		c.wantDone(c.runsAfterRetry(), c.runsAfterRetry())
	})
}

func TestRetryOfARejectedResultEndsTheFailureOfItsJob(t *testing.T) {
	testChains(t, []string{"out"}, func(t *testing.T, c *jobChain) {
		c.setArchive("1MiB", "1B")
		c.submit()
		c.awaitFailure()
		c.setArchive("1B", "1MiB")
		done, err := c.last().localClient().RetryDeadAll(t.Context(), httpapi.DeadFilter{})
		if err != nil || done.Files != 2 { // the result and its job
			t.Errorf("got %+v, %v", done, err)
		}
		c.wantDone(1, 1)
	})
}

func TestRunThatAnInboxRejectsIsRepeatedByARetry(t *testing.T) {
	testChains(t, []string{"out", "processed"}, func(t *testing.T, c *jobChain) {
		c.setArchive(archiveOptions, "on_conflict: reject")
		taken := filepath.Join(c.archive.dir, "in", "order")
		nodetest.MustWrite(t, taken, "another file")
		c.submit()
		c.awaitFailure()
		c.sender.world.must(os.Remove(taken))
		c.wantChanged(c.sender.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{}))
		c.wantDone(2, 2)
	})
}

func TestLeavingWorkerHandsALaterFailureToItsSender(t *testing.T) {
	testChains(t, []string{"work,out"}, func(t *testing.T, c *jobChain) {
		c.failAtLastStage()
		w := c.stages[0]
		w.stopEach()
		w.world.must(w.Worker().Settle(t.Context(), time.Now().Add(time.Minute)))
		w.world.must(w.Worker().CheckDisposable(t.Context()))
		w.stop()
		c.wantFailure("exit-65")
		if dead := c.last().dead(); len(dead) != 1 {
			t.Errorf("the later stage has the dead letters %+v", dead)
		}
	})
}

func TestOutputOfALaterStageNeedsItsOwnPermission(t *testing.T) {
	testChains(t, []string{"out,out"}, func(t *testing.T, c *jobChain) {
		c.failAtLastStage()
		if own := fmt.Sprint(c.last().dead()); !strings.Contains(own, chainSecret) {
			t.Errorf("the stage lists %s", own)
		}
		if earlier := fmt.Sprint(c.sender.failed(httpapi.DeadFilter{}), c.stages[0].dead()); strings.Contains(earlier, chainSecret) {
			t.Errorf("the earlier nodes list %s", earlier)
		}
	})
}

func TestJobThatNoSenderRetainsFailsButKeepsItsResult(t *testing.T) {
	testChains(t, []string{"work", "out"}, func(t *testing.T, c *jobChain) {
		s := c.last()
		c.setArchive(archiveOptions, "on_conflict: reject")
		nodetest.MustWrite(t, filepath.Join(c.archive.dir, "in", "order"), "another file")
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://stage1:10100/order", strings.NewReader("order"))
		s.world.must(err)
		req.Header.Set("Idempotency-Key", `"only-copy"`)
		connect := func(ctx context.Context, _, address string) (net.Conn, error) {
			return s.world.Host("sender").Machine().Plain(ctx, address)
		}
		transport := &http.Transport{DialContext: connect, DisableKeepAlives: true}
		response, err := transport.RoundTrip(req)
		s.world.must(err)
		s.world.must(response.Body.Close())
		time.Sleep(chainPatience)
		if results, jobs := s.files("out/.relay/dead/*/*[0-9a-f].order"), s.files("in/.relay/each/dead/*-why.*"); len(results) != 1 || len(jobs) != 1 {
			t.Errorf("after %s, the failed results are %q, and the failed jobs are %q", response.Status, results, jobs)
		}
	})
}

func TestOutboxKeepsTheFailedResultOfALostInbox(t *testing.T) {
	testChains(t, []string{"out,out"}, func(t *testing.T, c *jobChain) {
		c.failAtLastStage()
		c.sender.stop()
		first := c.stages[0]
		first.stopEach()
		first.world.must(os.RemoveAll(filepath.Join(first.dir, "in/.relay/each")))
		time.Sleep(chainPatience)
		if results, dead := first.files("out/.relay/queues/*/*"), c.last().dead(); len(results) != 1 || len(dead) != 1 {
			t.Errorf("the results are %q, and the dead letters are %+v", results, dead)
		}
	})
}

func TestResultIsNotDiscardedBeforeItsJobHasFailedDurably(t *testing.T) {
	testChains(t, []string{"out,out"}, func(t *testing.T, c *jobChain) {
		c.failAtLastStage()
		first := c.stages[0]
		note := first.files("in/.relay/each/notes/*")[0]
		obstacle := filepath.Join(filepath.Dir(note), disk.NewPrefix+filepath.Base(note)) // the note cannot be replaced
		first.world.must(os.MkdirAll(filepath.Join(obstacle, "entry"), 0o750))
		c.wantChanged(c.last().localClient().RemoveDeadAll(t.Context(), httpapi.DeadFilter{}))
		time.Sleep(chainPatience)
		if results := first.files("out/.relay/queues/*/*"); len(results) != 1 {
			t.Fatalf("the results are %q", results)
		}
		first.restart()
		first.world.must(os.RemoveAll(obstacle))
		time.Sleep(chainPatience)
		c.wantFailure("result-discarded")
	})
}

func TestRetryOfAJobAndOfItsResultOnOneNodeRunsTheLaterStageOnce(t *testing.T) {
	for _, dir := range []string{"before", "past"} { // in the order of the outboxes
		t.Run(dir, func(t *testing.T) {
			testChains(t, []string{"out,out"}, func(t *testing.T, c *jobChain) {
				first := c.stages[0]
				first.world.must(os.Mkdir(filepath.Join(first.dir, dir), 0o750))
				outbox := fmt.Sprintf(`{ spool: %s, nexthop: '"stage1"' }`, dir)
				if dir == "before" {
					first.editSettings("uploaders: [", "uploaders: [ "+outbox+",")
				} else {
					first.editSettings(`"stage2"' }`, `"stage2"' }, `+outbox)
				}
				first.restart()
				c.last().setCommand(true, time.Second)
				nodetest.MustWrite(t, filepath.Join(first.dir, "draft"), "order")
				first.world.must(os.Rename(filepath.Join(first.dir, "draft"), filepath.Join(first.dir, dir, "order")))
				time.Sleep(chainPatience)
				c.last().setCommand(false, time.Second)
				c.wantChanged(first.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{}))
				time.Sleep(chainPatience)
				if runs, failed := c.last().countSuccesses(), first.outboxes.CountFailed(); runs != 1 || failed > 0 {
					t.Errorf("the later stage has succeeded %d times, and %d files have failed", runs, failed)
				}
			})
		})
	}
}
