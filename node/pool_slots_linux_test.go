package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

// setJobTimes gives every worker the same times.
func (p *pool) setJobTimes(of func(job string) time.Duration) {
	for _, w := range p.workers {
		w.setJobTimes(of)
	}
}

// holderOf returns the worker that has a file in its inbox or journal, and another worker.
func (p *pool) holderOf(job string) (holder, other *poolWorker) {
	p.t.Helper()
	for i, w := range p.workers {
		if len(w.files("in/"+job))+len(w.files("in/.relay/each/*/*/"+job)) > 0 {
			return w, p.workers[(i+1)%len(p.workers)]
		}
	}
	p.t.Fatalf("no worker has %s", job)
	return nil, nil
}

// drain drains a worker. It restarts the senders.
func (p *pool) drain(w *poolWorker) {
	p.editTable("id: "+w.name+",", "id: "+w.name+", state: draining,")
}

// wantCleanJournal checks that a worker keeps and reports nothing of the files that have left it.
func (w *poolWorker) wantCleanJournal() {
	w.pool.t.Helper()
	time.Sleep(15 * time.Second)
	left := slices.Concat(w.files("in/.relay/each/notes/*"), w.files("in/.relay/each/later/*/*"), w.files("in/.relay/stage/*"))
	if s := w.Spools().Spools[0]; len(left) > 0 || s.Work.Files > 0 || strings.Contains(s.Reason, "will retry") {
		w.pool.t.Errorf("%s has %v, and reports %+v and %+v", w.name, left, s.Work, s.Condition())
	}
}

func TestPoolFillsTheFreeSlotsOfUnequalWorkers(t *testing.T) {
	tier.Quick(t, "Every job ends")
	t.Parallel()
	for _, isLate := range []bool{false, true} {
		simnet.Run(t, fmt.Sprint("late=", isLate), func(t *testing.T) {
			p := newPool(t, 1, time.Hour, time.Hour)
			large := p.workers[0]
			large.setSlots(8)
			if isLate {
				large.stop()
			}
			for range 6 {
				p.submit(1)
				time.Sleep(time.Second)
			}
			if isLate {
				large.start()
				time.Sleep(10 * time.Second)
			}
			for n := range p.jobs {
				if workers := p.attemptsOf(jobName(n)); len(workers) != 1 {
					t.Errorf("job %d has begun at %v", n, workers)
				}
			}
			if !isLate && p.moves() > 0 {
				t.Errorf("%d files went to a full worker first", p.moves())
			}
		})
	}
}

func TestRetryOccupiesItsSlot(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, -1, -1)
		p.editTable("mode: one", "mode: one\n    failover_after: never")
		p.submit(1)
		time.Sleep(5 * time.Second)
		retrying, other := p.holderOf("job-0000")
		retrying.setJobTime(time.Hour)
		other.setJobTime(time.Second)
		time.Sleep(20 * time.Second)
		for range 12 {
			p.submit(1)
			time.Sleep(2 * time.Second)
		}
		p.awaitFinished(12, time.Second)
	})
}

func TestFirstJobLeavesAWorkerWithoutAConsumer(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Second, time.Second)
		for _, w := range p.workers {
			w.readInPlace()
			w.stopEach()
		}
		p.submit(1)
		time.Sleep(time.Second)
		holder, _ := p.holderOf("job-0000")
		last := p.workers[2]
		if holder == last {
			last = p.workers[1]
		}
		last.startEach()
		p.awaitFinished(1, 35*time.Second)
	})
}

func TestRetriesLeaveABrokenWorker(t *testing.T) {
	t.Parallel()
	simnet.Run(t, "a batch", func(t *testing.T) {
		p := newPool(t, 1, 100*time.Millisecond, 100*time.Millisecond)
		p.workers[1].setBroken(true)
		p.submit(40)
		p.awaitFinished(40, 10*time.Second)
		p.awaitEmpty(time.Minute)
		p.wantRepeats(0)
		if flagged := p.countRuns(jobRun.isFlagged); flagged < 3 {
			t.Errorf("%d files are flagged, although at least three have had an attempt elsewhere", flagged)
		}
		p.workers[1].wantCleanJournal()
	})
	simnet.Run(t, "one job", func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Second)
		for _, w := range p.workers {
			w.setBroken(true)
		}
		p.submit(1)
		time.Sleep(time.Second)
		broken, other := p.holderOf("job-0000")
		other.setBroken(false)
		p.awaitFinished(1, 65*time.Second)
		broken.wantCleanJournal()
	})
}

func TestBrokenWorkerIsReportedAlthoughItsFilesLeave(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Second)
		w := p.workers[1]
		inboxAfter := func(pause time.Duration) httpapi.Spool {
			p.submit(8)
			time.Sleep(pause)
			return w.Spools().Spools[0]
		}
		w.setBroken(true)
		s := inboxAfter(35 * time.Minute)
		isNotice := s.Condition().Status == spool.StatusWaiting && !s.Condition().Severity().IsAlarm()
		if !isNotice || s.Work.State != httpapi.WorkFailing || !strings.Contains(s.Reason, "the service is down") {
			t.Errorf("without a trial: %+v, %+v", s.Condition(), s.Work)
		}
		if s := inboxAfter(time.Minute); s.Condition().Status != spool.StatusStuck || s.Work.Files > 0 {
			t.Errorf("after a late trial: %+v, %+v", s.Condition(), s.Work)
		}
		w.setBroken(false)
		if s := inboxAfter(time.Minute); !s.Condition().OK() || s.Work.State != httpapi.WorkOK {
			t.Errorf("after the repair: %+v, %+v", s.Condition(), s.Work)
		}
	})
}

func TestBegunFilesLeaveADrainingWorker(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first time.Duration // the job's time at the worker that is drained
		then  func(*poolWorker)
	}{
		"it awaits a retry":        {-1, func(*poolWorker) {}},
		"it fails after the drain": {-10 * time.Second, func(*poolWorker) {}},
		"it is interrupted":        {time.Hour, func(w *poolWorker) { w.stopEach() }},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			p := newPool(t, 1, c.first, c.first)
			p.editTable("mode: one", "mode: one\n    failover_after: never") // only a withdrawal can move the file
			p.submit(1)
			time.Sleep(time.Second)
			drained, other := p.holderOf("job-0000")
			other.setJobTime(time.Second)
			p.drain(drained)
			time.Sleep(3 * time.Second)
			c.then(drained)
			p.awaitFinished(1, 12*time.Second)
			if workers := p.attemptsOf("job-0000"); !slices.Equal(workers, []string{drained.name, other.name}) {
				t.Errorf("the job has begun at %v", workers)
			}
			drained.wantCleanJournal()
		})
	}
}

func TestPoisonFilesEndAsOneDeadLetterEach(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 0, 0)
		const poisons = 12
		p.setJobTimes(func(job string) time.Duration {
			if job < jobName(poisons) {
				return -1
			}
			return time.Second
		})
		p.submit(poisons)
		for range 40 { // each success makes a worker a taker again
			time.Sleep(20 * time.Second)
			p.submit(1)
		}
		p.awaitSlowly(10*time.Minute, func() bool { return p.deadLetters() >= poisons })
		if n := p.deadLetters(); n != poisons || p.finished() < 39 {
			t.Errorf("there are %d dead letters, and %d good jobs are finished", n, p.finished())
		}
	})
}
