package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestFilesTakeTheirTurnWhileNewOnesKeepTheOthersBusy(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*poolWorker){
		"each stops":    func(w *poolWorker) { w.stopEach() },
		"a job hangs":   func(w *poolWorker) { w.setJobTime(24 * time.Hour) },
		"jobs are slow": func(w *poolWorker) { w.setJobTime(25 * time.Second) },
		"the machine is off": func(w *poolWorker) {
			w.stopEach()
			w.stop()
		},
		"another consumer dies": func(w *poolWorker) {
			w.readInPlace()
			w.stopEach()
		},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			p := newPool(t, 1, time.Second, time.Second)
			p.keepBacklog(20, 40, time.Second)
			fail(p.workers[1])
			p.keepBacklog(20, 200, time.Second)
			p.wantNoStarvation(30 * time.Second)
		})
	}
}

// The sender's own worker takes only the files that it needs, because they are on one machine then.
func TestOldestFilesLeaveAHungWorkerForTheSendersOwn(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 0, time.Second, 24*time.Hour)
		local := p.workers[0]
		p.senders = []*resident{local.resident}
		local.stop()
		local.editSettings("collectors:", poolOutbox+"collectors:")
		local.start()
		p.submit(1)
		time.Sleep(time.Second)
		p.keepBacklog(20, 200, time.Second)
		p.wantNoStarvation(30 * time.Second)
		for n := range p.jobs / 2 {
			if len(p.attemptsOf(jobName(n))) == 0 {
				t.Fatalf("%s still waits", jobName(n))
			}
		}
		if unread := local.files("in/job-*"); len(unread) > 3 {
			t.Errorf("%d files are on one machine", len(unread))
		}
	})
}

func TestFirstLongJobsOfAnotherKindOfConsumerDoNotRepeat(t *testing.T) {
	t.Parallel()
	for _, jobs := range []int{1, 3} {
		simnet.Run(t, fmt.Sprint(jobs, " jobs"), func(t *testing.T) {
			p := newPool(t, 1, slices.Repeat([]time.Duration{5 * time.Minute}, 4)...)
			for _, w := range p.workers {
				w.readInPlace()
			}
			p.submit(jobs)
			time.Sleep(4 * time.Minute)
			if moves := p.moves(); moves > 0 {
				t.Errorf("%d jobs were recalled, although no worker is known to have a consumer", moves)
			}
		})
	}
}

// A worker that is cut off works on, so every file that moves meanwhile would run twice.
func TestOutageDuringALongBacklogRepeatsNothing(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 2*time.Second, 2*time.Second)
		p.keepBacklog(120, 200, time.Second)
		time.AfterFunc(time.Second, func() { p.Isolate("w2") })
		time.AfterFunc(90*time.Second, p.Heal)
		p.keepBacklog(120, 80, time.Second)
		p.awaitFinished(p.jobs, 3*time.Minute)
		p.awaitEmpty(time.Minute)
		p.wantRepeats(2) // files in doubt, whose receipts were cut off
	})
}

func TestDistantWorkerIsLostOnlyAfterALateFailure(t *testing.T) {
	t.Parallel()
	for outage, want := range map[time.Duration]int{25 * time.Second: 1, 2 * time.Minute: 2} {
		simnet.Run(t, fmt.Sprint(outage), func(t *testing.T) {
			p := newPool(t, 1, time.Hour, time.Hour)
			p.Host("s1").SetDelay(40 * time.Millisecond)
			p.submit(1)
			time.Sleep(50 * time.Second)
			w, _ := p.holderOf("job-0000")
			w.stop()
			time.Sleep(outage)
			w.start()
			time.Sleep(3 * time.Minute)
			if workers := p.attemptsOf("job-0000"); len(workers) != want {
				t.Errorf("the job has begun at %v", workers)
			}
		})
	}
}

func TestLongJobOfAnotherKindOfConsumerDoesNotCircle(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		workers int
		jobTime time.Duration
	}{
		"it does not return":      {2, 10 * time.Minute},
		"it waits longer to move": {4, 100 * time.Second},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			p := newPool(t, 1, slices.Repeat([]time.Duration{time.Second}, c.workers)...)
			for _, w := range p.workers {
				w.readInPlace()
			}
			p.submit(20)
			p.awaitFinished(20, time.Minute)
			p.setJobTimes(func(string) time.Duration { return c.jobTime })
			earlier := p.moves()
			p.submit(1)
			time.Sleep(c.jobTime + time.Minute)
			if workers := p.attemptsOf("job-0020"); len(workers) != 2 || p.moves() != earlier+1 {
				t.Errorf("the job has begun at %v, after %d moves", workers, p.moves()-earlier)
			}
			p.awaitEmpty(time.Minute)
		})
	}
}

// The first worker finishes the long job and then others, so it looks like a good taker while the repeat goes on.
func TestStalledFileDoesNotReturnToAWorkerThatWorksAgain(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Second)
		for _, w := range p.workers {
			w.readInPlace()
		}
		p.submit(20)
		p.awaitFinished(20, time.Minute)
		p.setJobTimes(func(string) time.Duration { return 100 * time.Second })
		p.submit(1)
		time.Sleep(5 * time.Second)
		first, second := p.holderOf("job-0020")
		first.setJobTime(time.Second)
		second.setJobTime(time.Hour)
		time.Sleep(2 * time.Minute)
		p.submit(1)
		time.Sleep(5 * time.Minute)
		if workers := p.attemptsOf("job-0021"); !slices.Equal(workers, []string{first.name}) {
			t.Errorf("the short job has begun at %v", workers)
		}
		if workers := p.attemptsOf("job-0020"); !slices.Equal(workers, []string{first.name, second.name}) {
			t.Errorf("the long job has begun at %v", workers)
		}
	})
}

// keepBacklog submits a job whenever fewer than backlog of the latest jobs wait, until it has submitted that many. Older
// jobs do not count, so the workers stay busy however many of them are stuck.
func (p *pool) keepBacklog(backlog, jobs int, interval time.Duration) {
	waiting := waitingJobs{}
	seen := 0
	for last := p.jobs + jobs; p.jobs < last; time.Sleep(interval) {
		events := p.events()
		for _, e := range events[seen:] {
			waiting.apply(e)
		}
		seen = len(events)
		recent := 0
		for n := max(0, p.jobs-3*backlog); n < p.jobs; n++ {
			if _, isWaiting := waiting[jobName(n)]; isWaiting {
				recent++
			}
		}
		p.submit(min(last-p.jobs, max(0, backlog-recent)))
	}
}
