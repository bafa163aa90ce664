package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// newLimitedPool is newPool with the setting max_unfinished.
func newLimitedPool(t *testing.T, limit string, senders int, jobTimes ...time.Duration) *pool {
	t.Helper()
	p := newPool(t, senders, jobTimes...)
	p.setOption("worker: true, max_unfinished: " + limit)
	time.Sleep(time.Second)
	return p
}

// setRoundTrip sets the round trip between the senders and the workers.
func (p *pool) setRoundTrip(d time.Duration) {
	for _, s := range p.senders {
		s.stop()
		p.Host(s.name).SetDelay(d / 2)
		s.start()
	}
}

// reloadTable edits the table of each running sender.
func (p *pool) reloadTable(edit func(table string) string) {
	for _, s := range p.senders {
		file := filepath.Join(s.dir, "static.yaml")
		table, err := os.ReadFile(file)
		p.must(err)
		nodetest.MustWrite(p.t, file, edit(string(table)))
		_, err = s.ReloadFile(p.t.Context())
		p.must(err)
	}
}

func (w *poolWorker) tableLine() string {
	return fmt.Sprintf("      - { id: %s, address: %s, port: 10100 }\n", w.name, w.pool.Host(w.name).Addr())
}

// unlist takes the worker out of the senders' tables.
func (w *poolWorker) unlist() {
	w.pool.reloadTable(func(table string) string {
		table = strings.Replace(table, ", state: draining", "", 1)
		table = strings.Replace(table, w.tableLine(), "", 1)
		if strings.HasSuffix(table, "collectors:\n") {
			return strings.TrimSuffix(table, "\n") + " []\n"
		}
		return table
	})
}

// list adds the worker to the senders' tables.
func (w *poolWorker) list() {
	w.pool.reloadTable(func(table string) string { return strings.Replace(table, " []\n", "\n", 1) + w.tableLine() })
}

// held returns the number of files that are unread or running at the worker.
func (w *poolWorker) held() int {
	return len(w.files("in/job-*")) + len(w.files("in/.relay/each/try/*/*job-*"))
}

// unassigned returns the number of unassigned files at all senders.
func (p *pool) unassigned() (n int) {
	for _, s := range p.senders {
		n += len(s.files("out/.relay/queues/work@/*"))
	}
	return n
}

// wantCalmSenders fails the test if a sender has a condition in a queue.
func (p *pool) wantCalmSenders() {
	p.t.Helper()
	for _, s := range p.senders {
		for _, q := range s.outboxes.Statuses()[0].Queues {
			if !q.Condition.OK() {
				p.t.Errorf("%s reports for %s: %+v", s.name, q.Name, q.Condition)
			}
		}
	}
}

func TestLimitLeavesFilesUnassignedAtTheSenders(t *testing.T) {
	for limit, held := range map[string]int{"3": 3, "auto": 2} {
		t.Run(limit, func(t *testing.T) {
			simnet.Test(t, func(t *testing.T) {
				p := newLimitedPool(t, limit, 2, time.Minute, time.Minute)
				p.workers[1].unlist()
				p.submit(20)
				time.Sleep(10 * time.Second)
				if got := p.workers[0].held(); got != held || p.unassigned() != 20-held {
					t.Fatalf("the worker holds %d files and %d are unassigned, want %d and the rest", got, p.unassigned(), held)
				}
				p.wantCalmSenders()
				for _, s := range p.senders {
					if failures := s.outboxes.Statuses()[0].Outbox.Failures; len(failures) > 0 {
						t.Errorf("%s counts failures: %v", s.name, failures)
					}
				}
				p.workers[1].list()
				nodetest.Within(t, time.Second, "the new worker's job", func() (bool, string) { return p.workers[1].held() > 0, "" })
				p.awaitFinished(20, 11*time.Minute)
				p.wantRepeats(0)
			})
		})
	}
}

func TestLimitedPoolRefillsPromptly(t *testing.T) {
	for _, roundTrip := range []time.Duration{400 * time.Microsecond, 80 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			simnet.Test(t, func(t *testing.T) {
				p := newLimitedPool(t, "auto", 1, time.Second, time.Second)
				p.setRoundTrip(roundTrip)
				p.submit(60)
				p.awaitFinished(60, 30*1150*time.Millisecond)
				p.awaitEmpty(5 * time.Second)
				p.wantRepeats(0)

				time.Sleep(time.Minute)
				p.Host("s1").TakeTraffic()
				time.Sleep(10 * time.Minute)
				if traffic := p.Host("s1").TakeTraffic(); traffic.Writes > 0 {
					t.Errorf("an idle pool causes traffic: %+v", traffic)
				}
			})
		})
	}
}

func TestAutomaticLimitKeepsUpWithTinyJobs(t *testing.T) {
	const jobs = 1000
	took := map[string]time.Duration{}
	for _, limit := range []string{"10000", "auto"} {
		simnet.Test(t, func(t *testing.T) {
			p := newLimitedPool(t, limit, 1, 5*time.Millisecond, 5*time.Millisecond)
			began := time.Now()
			p.submit(jobs)
			p.awaitFinished(jobs, time.Minute)
			took[limit] = time.Since(began)
		})
	}
	if rate := took["10000"].Seconds() / took["auto"].Seconds(); rate < 0.9 {
		t.Errorf("the limit leaves %.2f of the rate: %v", rate, took)
	}
}

func TestFailedFilesDoNotCountAgainstTheLimit(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "1", 1, time.Second)
		p.failJobs(2)
		p.submit(3)
		p.awaitFinished(3, 10*time.Second)
	})
}

func TestLimitedWorkerServesAnOrderedOutbox(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "2", 1, time.Second)
		s := p.senders[0]
		s.stop()
		s.editSettings("spool: out,", "spool: out, ordered: true,")
		s.start()
		p.submit(10)
		time.Sleep(3 * time.Second)
		p.wantCalmSenders()
		p.awaitFinished(10, 15*time.Second)
	})
}

func TestNewJobsDoNotStarveTheJobsOfALostWorker(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Hour, 5*time.Second)
		p.submit(10)
		time.Sleep(2 * time.Second)
		p.workers[0].stopEach()
		p.workers[0].stop()
		p.keepBacklog(8, 20, time.Second)
		if p.countRuns(jobRun.isFlagged) == 0 {
			t.Error("the jobs of the lost worker still wait")
		}
		p.wantCalmSenders()
	})
}

func TestLimitedWorkerRefillsThroughATunnel(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		p := &pool{world: newWorld(t, "m1"), runs: map[string][]jobRun{}}
		p.Host("site").SetDelay(40 * time.Millisecond)
		w := &poolWorker{resident: p.addSite("site"), pool: p, slots: 1}
		if !config.SupportsProcessed(w.dir) {
			t.Skip("the file system has no extended attributes")
		}
		w.stop()
		w.editSettings("cluster: site, spool: in", "cluster: site, spool: in, worker: true, max_unfinished: auto")
		w.start()
		w.setJobTime(time.Second)
		w.startEach()
		t.Cleanup(func() { w.stopEach() })
		p.must(p.members[0].adminClient().SetCluster(t.Context(), "site", httpapi.ClusterSpec{Mode: fsm.ModeOne}))
		time.Sleep(time.Minute)
		submit := func(jobs int) {
			for range jobs {
				p.members[0].send(w.resident, jobName(p.jobs))
				p.jobs++
			}
		}
		submit(20)
		p.awaitFinished(20, 20*1150*time.Millisecond)

		w.setJobTime(100 * time.Second) // longer than a poll is held
		submit(3)
		p.awaitFinished(23, 302*time.Second)
	})
}
