package node

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// nearIdeal returns the time that a pool may take if an ideal pool takes that many seconds.
func nearIdeal(seconds float64) time.Duration {
	return time.Duration(1.25 * seconds * float64(time.Second))
}

func TestPoolRelievesASlowWorker(t *testing.T) {
	tier.Quick(t, "Every job ends")
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 200*time.Millisecond, 2*time.Second)
		p.submit(110)
		time.Sleep(time.Second)
		if unread := len(p.workers[0].files("in/job-*")) + len(p.workers[1].files("in/job-*")); unread > 20 {
			t.Errorf("the workers hold %d files of the backlog", unread)
		}
		p.awaitFinished(110, nearIdeal(19))
		p.awaitEmpty(time.Minute)
		p.wantRepeats(0)
		if n := p.countRuns(jobRun.isFlagged); n > 0 {
			t.Errorf("%d files are flagged, although they were recalled unread", n)
		}
		time.Sleep(time.Minute)
		p.Host("s1").TakeTraffic()
		time.Sleep(time.Minute)
		if idle := p.Host("s1").TakeTraffic(); idle.Bytes > 0 {
			t.Errorf("an idle pool has traffic: %+v", idle)
		}
	})
}

func TestPoolGivesABacklogToANewWorker(t *testing.T) {
	t.Parallel()
	for _, jobTime := range []time.Duration{20 * time.Millisecond, time.Second} {
		simnet.Run(t, jobTime.String(), func(t *testing.T) {
			p := newPool(t, 1, jobTime, jobTime)
			p.workers[1].stop()
			p.submit(int(22 * time.Second / jobTime))
			time.Sleep(2 * time.Second)
			p.workers[1].start()
			p.awaitFinished(p.jobs, nearIdeal(10))
			p.awaitEmpty(time.Minute)
			p.wantRepeats(0)
		})
	}
}

// The sender has never connected to the new worker, and has no new file that would make it try.
func TestPoolFindsAWorkerThatIsListedBeforeItListens(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Second)
		p.workers[1].stop()
		p.editTable("- { id: w2", "# { id: w2")
		p.submit(44)
		time.Sleep(2 * time.Second)
		p.editTable("# { id: w2", "- { id: w2")
		time.Sleep(2 * time.Second)
		p.workers[1].start()
		p.awaitFinished(p.jobs, nearIdeal(20))
		p.wantRepeats(0)
	})
}

func TestPoolBeyondTheLANCostsLittleForEachJob(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, 4*time.Second, 40*time.Second)
		p.Host("s1").SetDelay(50 * time.Millisecond)
		p.submit(110)
		time.Sleep(10 * time.Second)
		p.Host("s1").TakeTraffic()
		time.Sleep(2 * time.Minute)
		if traffic := p.Host("s1").TakeTraffic(); traffic.Bytes > 33*512 {
			t.Errorf("33 jobs have cost %+v", traffic)
		}
		p.awaitFinished(110, nearIdeal(400)-130*time.Second)
		p.wantRepeats(0)
	})
}

func TestPoolRoutesAroundAFailedWorker(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*poolWorker){
		"each stops": func(w *poolWorker) { w.stopEach() },
		"the machine is destroyed": func(w *poolWorker) {
			w.pool.Isolate(w.name)
			w.stopEach()
			w.stop()
		},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			p := newPool(t, 1, time.Second, time.Second)
			p.submit(80)
			time.Sleep(5500 * time.Millisecond)
			fail(p.workers[1])
			p.awaitFinished(80, 73*time.Second)
			p.workers[1].stop()
			p.awaitEmpty(time.Minute)
			p.wantRepeats(3)
		})
	}
}

func TestWorkerThatReturnsDeletesItsRecalledJobs(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Second)
		p.submit(80)
		time.Sleep(5 * time.Second)
		w := p.workers[1]
		w.stopEach()
		w.stop()
		time.Sleep(50 * time.Second)
		if moves := p.moves(); moves == 0 {
			t.Error("the jobs of the lost worker were not recalled")
		}
		w.start()
		w.startEach()
		p.awaitFinished(80, 15*time.Second)
		p.awaitEmpty(time.Minute)
		p.wantRepeats(1) // the worker has stopped before it could report its last job
	})
}

func TestPoolLeavesFilesWhereTheyMustStay(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*pool){
		"mode all": func(p *pool) { p.editTable("mode: one", "mode: all") },
		"mode key": func(p *pool) { p.editTable("mode: one", "mode: key\n    key: '^(.*)'") },
		"ordered":  func(p *pool) { p.senders[0].restartWith("spool: out", "ordered: true") },
	} {
		simnet.Run(t, name, func(t *testing.T) {
			p := newPool(t, 1, time.Second, 10*time.Second)
			prepare(p)
			p.submit(20)
			time.Sleep(45 * time.Second)
			if p.finished() == 0 || p.moves() > 0 {
				t.Errorf("%d jobs are finished, and %d have moved", p.finished(), p.moves())
			}
		})
	}
	simnet.Run(t, "failover_after never", func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Second)
		p.editTable("mode: one", "mode: one\n    failover_after: never")
		p.submit(20)
		time.Sleep(2 * time.Second)
		p.workers[1].stopEach()
		p.workers[1].stop()
		time.Sleep(time.Minute)
		if p.finished() == 20 || p.moves() > 0 {
			t.Errorf("%d jobs are finished, and %d have moved", p.finished(), p.moves())
		}
	})
}

func TestPoolMovesNothingAfterTheSendersOwnOutage(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Second, time.Second)
		p.submit(30)
		time.Sleep(2 * time.Second)
		p.Isolate("s1")
		time.Sleep(time.Minute)
		p.Heal()
		p.awaitEmpty(time.Minute)
		p.wantRepeats(0)
	})
}

func TestPoolDrainsAWorkerAndRemembersThatThroughARestart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Second, time.Second)
		p.submit(90)
		time.Sleep(time.Second)
		p.editTable("id: w1,", "id: w1, state: draining,")
		time.Sleep(3 * time.Second)
		if left := p.workers[0].files("in/job-*"); len(left) > 0 {
			t.Errorf("the draining worker still has %d files", len(left))
		}
		p.senders[0].stop()
		p.workers[1].stop()
		p.senders[0].start()
		time.Sleep(10 * time.Second)
		p.workers[1].start()
		p.awaitFinished(90, nearIdeal(30))
		p.awaitEmpty(time.Minute)
		p.wantRepeats(0)
	})
}

func TestPoolAvoidsAFailingWorkerButNotAPoisonFile(t *testing.T) {
	t.Parallel()
	trickle := func(p *pool, jobs int) {
		for range jobs {
			p.submit(1)
			time.Sleep(500 * time.Millisecond)
		}
	}
	simnet.Run(t, "every file fails", func(t *testing.T) {
		p := newPool(t, 1, 400*time.Millisecond, -1)
		trickle(p, 100)
		p.awaitFinished(90, time.Second)
		p.workers[1].setJobTime(400 * time.Millisecond)
		time.Sleep(time.Minute)
		before := p.finished()
		p.submit(100)
		p.awaitFinished(before+100, nearIdeal(20))
	})
	simnet.Run(t, "one file fails", func(t *testing.T) {
		p := newPool(t, 1, 0, 0)
		for _, w := range p.workers {
			w.setJobTimes(func(job string) time.Duration {
				if job == "job-0000" {
					return -1
				}
				return 900 * time.Millisecond
			})
		}
		trickle(p, 1)
		time.Sleep(20 * time.Second)
		trickle(p, 40)
		p.awaitFinished(40, 2*time.Second)
	})
}

func TestPoolUsesTheSendersOwnWorkerOnlyForABacklog(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 0, time.Second, time.Second)
		p.senders = []*resident{p.workers[0].resident}
		p.senders[0].stop()
		p.senders[0].editSettings("collectors:", poolOutbox+"collectors:")
		p.senders[0].start()
		for range 5 {
			p.submit(1)
			time.Sleep(2 * time.Second)
		}
		if n := p.countRuns(func(r jobRun) bool { return r.worker == "w1" }); n > 0 {
			t.Errorf("%d files were on one machine without need", n)
		}
		p.submit(40)
		p.awaitFinished(45, nearIdeal(20))
	})
}

func TestPoolFlagsTheFilesOfAnotherKindOfConsumer(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Second, time.Hour)
		p.workers[1].readInPlace()
		p.submit(20)
		p.awaitFinished(19, nearIdeal(19))
		p.awaitFinished(20, 30*time.Second)
		if flagged := p.countRuns(jobRun.isFlagged); flagged == 0 || flagged != p.moves() {
			t.Errorf("%d of %d moved files are flagged", flagged, p.moves())
		}
	})
}

func TestPoolKeepsTheWorkersCopyOfADamagedFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "10", 1, time.Second, 5*time.Second)
		p.submit(20)
		time.Sleep(time.Second)
		for _, path := range p.senders[0].files("out/.relay/queues/work@w2/*") {
			st, err := os.Stat(path)
			p.must(err)
			p.must(os.WriteFile(path, []byte("bit-rot!"), 0o600))
			p.must(os.Chtimes(path, st.ModTime(), st.ModTime()))
		}
		p.awaitFinished(20, time.Minute)
		p.wantRepeats(0)
		if n := p.countRuns(func(r jobRun) bool { return r.worker == "w2" }); n < 9 || p.moves() > 0 {
			t.Errorf("the slow worker has run %d jobs, and %d were recalled", n, p.moves())
		}
	})
}

func TestRecalledJobThatTheNextWorkerRejectsBecomesADeadLetter(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "10", 1, time.Second, time.Second)
		taker, donor := p.workers[0], p.workers[1]
		taker.restartWith("worker: true", "max_file_size: 1KiB")
		taker.stop()
		donor.stopEach()
		p.submit(5)
		time.Sleep(time.Second)
		mustDrop(t, p.senders[0].dir, "job-large", strings.Repeat("x", 2000))
		time.Sleep(time.Second)
		taker.start()
		p.awaitFinished(5, 10*time.Second)
		p.senders[0].awaitOutbox("the dead letter", func(s httpapi.Spool) bool { return s.Dead == 1 })
	})
}

func TestHighLimitKeepsTheBacklogOnTwoDisks(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newLimitedPool(t, "1000", 1, 200*time.Millisecond, 2*time.Second)
		p.submit(110)
		time.Sleep(time.Second)
		if unassigned := p.unassigned(); unassigned > 0 {
			t.Errorf("%d files are only on the sender's disk", unassigned)
		}
		p.awaitFinished(110, nearIdeal(21))
		p.wantRepeats(0)
	})
}

func TestMaxAgeLimitsOnlyTheWaitForTheDelivery(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1, time.Hour, time.Second)
		s, lost, other := p.senders[0], p.workers[0], p.workers[1]
		other.stop()
		s.restartWith("spool: out", "max_age: 1m")
		p.submit(3) // the limit leaves one unassigned
		time.Sleep(5 * time.Minute)
		s.stop()
		s.start()
		time.Sleep(5 * time.Minute)
		lost.stopEach()
		lost.stop()
		other.start()
		p.awaitFinished(2, 2*time.Minute)
		if expired := s.files("out/.relay/dead/*/*job-*"); len(expired) == 0 || p.finished() != 2 {
			t.Errorf("%d jobs are finished, and the dead letters are %v", p.finished(), expired)
		}
	})
}

// The fault strikes at each one-way trip after the worker has deleted some jobs.
func TestPoolLosesNoFileAtAnyStepOfARecall(t *testing.T) {
	t.Parallel()
	const trip = 400 * time.Microsecond
	cutOff := func(p *pool, r *resident, restarts bool) {
		p.Isolate(r.name)
		p.Reset(r.name, simnet.Anywhere)
		if restarts {
			r.stop()
			r.start()
		}
		time.Sleep(2 * time.Second)
		p.Heal()
	}
	faults := map[string]func(*pool){
		"responses are lost":  func(p *pool) { cutOff(p, p.senders[0], false) },
		"the sender restarts": func(p *pool) { cutOff(p, p.senders[0], true) },
		"the taker restarts":  func(p *pool) { cutOff(p, p.workers[0].resident, true) },
		"the donor restarts":  func(p *pool) { cutOff(p, p.workers[1].resident, true) },
	}
	stride := tier.Sample(t, 3, 1)
	for name, fault := range faults {
		for trips := len(name) % stride; trips < 6; trips += stride {
			simnet.Run(t, fmt.Sprint(name, "/", trips), func(t *testing.T) {
				p := newLimitedPool(t, "10", 1, 200*time.Millisecond, 2*time.Second)
				p.submit(10)
				time.Sleep(300 * time.Millisecond)
				for p.workers[1].held() == 5 {
					time.Sleep(trip / 3)
				}
				time.Sleep(time.Duration(trips) * trip)
				fault(p)
				p.awaitFinished(10, 2*time.Minute)
				p.awaitEmpty(2 * time.Minute)
				time.Sleep(3 * time.Second)
				p.wantRepeats(0)
			})
		}
	}
}

// A job moves if two senders have chosen the same free slot. That depends on chance, so a steady flow needs a large sample.
func TestPoolOfEqualWorkersMovesFewFiles(t *testing.T) {
	tier.Full(t)
	tier.NoRace(t)
	t.Parallel()
	for name, load := range map[string]struct {
		rounds int
		pause  time.Duration
	}{"a backlog": {2, 0}, "a steady flow": {10, 240 * time.Millisecond}} {
		simnet.Run(t, name, func(t *testing.T) {
			p := newPool(t, 3, slices.Repeat([]time.Duration{time.Second}, 5)...)
			rng := rand.New(rand.NewPCG(1, 1))
			for range load.rounds {
				for range 300 {
					p.submit(1)
					time.Sleep(time.Duration(rng.ExpFloat64() * float64(load.pause)))
				}
				p.awaitFinished(p.jobs, nearIdeal(60))
			}
			p.wantRepeats(0)
			if moves := p.moves(); moves > p.jobs/20 {
				t.Errorf("%d of %d files have moved", moves, p.jobs)
			}
		})
	}
}

func TestPoolSurvivesRandomFaults(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for seed := range tier.Sample[uint64](t, 1, 8) {
		simnet.Run(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 99))
			p := newPool(t, 3, slices.Repeat([]time.Duration{time.Second}, 5)...)
			for range 8 {
				p.submit(20 + rng.IntN(60))
				time.Sleep(time.Duration(rng.Int64N(int64(3 * time.Second))))
				repairFirst := p.strike(rng, p.workers[rng.IntN(2)], p.senders[0])
				repairSecond := p.strike(rng, p.workers[2+rng.IntN(3)], p.senders[1+rng.IntN(2)])
				time.Sleep(time.Duration(rng.Int64N(int64(50 * time.Second))))
				repairFirst()
				repairSecond()
			}
			p.awaitFinished(p.jobs, 2*time.Minute)
			p.awaitEmpty(2 * time.Minute)
			p.wantRepeats(p.jobs / 5)
		})
	}
}

// strike applies a random fault to a worker or a sender.
func (p *pool) strike(rng *rand.Rand, w *poolWorker, sender *resident) (repair func()) {
	switch rng.IntN(7) {
	case 0:
		w.setJobTime(10 * time.Second)
		return func() { w.setJobTime(time.Second) }
	case 1:
		w.stopEach()
		return w.startEach
	case 2:
		p.Isolate(w.name)
		return p.Heal
	case 3:
		p.Cut(w.name, sender.name)
		return p.Heal
	case 4:
		sender.stop()
		return sender.start
	}
	w.stopEach()
	w.stop()
	if losesDisk := rng.IntN(2) == 0; losesDisk {
		p.must(os.RemoveAll(w.dir + "/in"))
		p.must(os.RemoveAll(w.dir + "/data"))
		p.must(os.Mkdir(w.dir+"/in", 0o750))
	}
	return func() {
		w.start()
		w.startEach()
	}
}
