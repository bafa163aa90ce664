package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func (w *poolWorker) kill() {
	w.stop()
	w.stopEach()
}

func (p *pool) awaitUnassigned(files int, limit time.Duration) {
	p.t.Helper()
	nodetest.Within(p.t, limit, "unassigned files", func() (bool, string) { return p.unassigned() == files, fmt.Sprint(p.unassigned()) })
}

func TestJobsOfADepartedWorkerWaitUnassignedAndItsQueueDisappears(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "auto", 1, time.Hour, time.Second)
		s := p.senders[0]
		p.workers[1].unlist()
		p.submit(2)
		time.Sleep(2 * time.Second)
		p.workers[0].kill()
		p.workers[0].unlist()
		p.awaitUnassigned(2, time.Second)
		p.workers[1].list()
		p.awaitFinished(2, 3*time.Second)
		if flagged := p.countRuns(jobRun.isFlagged); flagged != 2 {
			t.Errorf("%d runs are flagged, want 2", flagged)
		}
		time.Sleep(2 * time.Minute)
		status := s.outboxes.Statuses()[0]
		delivered, _, _ := status.Outbox.Times.Cumulative()
		if left := s.files("out/.relay/*/work@w1"); len(left) > 0 || len(status.Queues) != 2 || delivered != 4 {
			t.Errorf("left: %v, queues: %d, delivered: %d", left, len(status.Queues), delivered)
		}

		p.workers[1].unlist()
		p.workers[0].setJobTime(time.Second)
		p.workers[0].start()
		p.workers[0].startEach()
		p.workers[0].list()
		p.submit(1)
		p.awaitFinished(3, time.Minute)
	})
}

func TestDrainingWorkerGivesBackItsUnreadFiles(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "3", 1, 100*time.Second, time.Second)
		p.setRoundTrip(80 * time.Millisecond)
		p.workers[1].unlist()
		p.submit(3)
		time.Sleep(70 * time.Second)
		p.reloadTable(func(table string) string { return strings.Replace(table, "10100", "10100, state: draining", 1) })
		p.awaitUnassigned(2, 2*time.Second)
		p.awaitFinished(1, time.Minute)
		nodetest.Within(t, 2*time.Second, "the outcome", func() (bool, string) { return len(p.senders[0].files("out/.relay/queues/work@w1/*")) == 0, "" })
		p.workers[0].unlist()
		p.workers[1].list()
		p.awaitFinished(3, 5*time.Second)
		p.wantRepeats(0)
		if flagged := p.countRuns(jobRun.isFlagged); flagged > 0 {
			t.Errorf("%d runs are flagged", flagged)
		}
	})
}

func TestFailedJobOutlivesItsWorkersEntry(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "auto", 1, time.Second, time.Second)
		s := p.senders[0]
		p.workers[0].setSendsErrors(true)
		p.workers[1].unlist()
		p.failJobs(1)
		p.workers[0].kill()
		p.workers[0].unlist()
		p.workers[1].list()
		time.Sleep(3 * time.Minute)
		failed := s.failed(httpapi.DeadFilter{})
		if len(failed) != 1 || !strings.Contains(fmt.Sprintf("%+v", failed), "the job has failed") || p.finished() > 0 {
			t.Fatalf("%d jobs have run again, and the list is %+v", p.finished(), failed)
		}
		p.wantCalmSenders()
		s.awaitProcessed(nil)
		_, err := s.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{})
		p.must(err)
		p.awaitFinished(1, 2*time.Second)
	})
}

func TestJobThatKillsItsWorkersFails(t *testing.T) {
	for name, leaves := range map[string]bool{"they stay listed": false, "they leave the table": true} {
		t.Run(name, func(t *testing.T) {
			simnet.Test(t, func(t *testing.T) {
				p := newLimitedPool(t, "auto", 1, 0, 0, 0, 0, 0)
				for _, w := range p.workers {
					w.setJobTime(time.Hour)
				}
				for _, w := range p.workers[1:] {
					w.unlist()
				}
				p.submit(2)
				for i, w := range p.workers[:4] {
					nodetest.Within(t, time.Minute, "the jobs", func() (bool, string) { return w.held() == 2, w.name })
					time.Sleep(2 * time.Second)
					w.kill()
					if leaves {
						w.unlist()
					}
					p.workers[i+1].list()
				}
				p.workers[4].setJobTime(time.Second)
				p.awaitFinished(1, time.Minute)
				time.Sleep(5 * time.Second)
				failed := p.senders[0].failed(httpapi.DeadFilter{})
				if len(failed) != 1 || !strings.Contains(fmt.Sprintf("%+v", failed), "4 workers have vanished") || p.finished() != 1 {
					t.Fatalf("%d jobs have finished, and the list is %+v", p.finished(), failed)
				}
			})
		})
	}
}

func TestKilledWorkerWithoutJobsIsNoProblemOfItsQueue(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "auto", 1, time.Second, time.Second)
		p.submit(4)
		p.awaitFinished(4, time.Minute)
		time.Sleep(time.Minute)
		p.workers[0].kill()
		p.submit(4)
		p.awaitFinished(8, time.Minute)
		time.Sleep(time.Minute)
		p.wantCalmSenders()
	})
}
