package node

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// poolLoad is the way in which the jobs of a scenario arrive.
type poolLoad string

const (
	oneBatch  poolLoad = "one batch"
	trickling poolLoad = "a steady flow" // at half of the pool's capacity
	saturated poolLoad = "a steady backlog"
)

// poolFault is what happens to the first worker of a scenario.
type poolFault string

const (
	noFault    poolFault = "no fault"
	eachStops  poolFault = "each stops"
	machineOff poolFault = "the machine is off"
	serviceOff poolFault = "the service is down"
)

// poolScenario is a load on a pool. A third of its faults end.
type poolScenario struct {
	jobTime   time.Duration // the mean of the ordinary jobs
	load      poolLoad
	fault     poolFault
	isDistant bool
	senders   int
	slots     []int
	times     map[string]time.Duration // by job; negative for a poison file
	poisons   int
	faultAt   time.Duration // after the first job
	repairAt  time.Duration // after the fault; 0 for never
}

// newPoolScenario combines the loads, faults and job times in turn, and chooses the rest at random.
func newPoolScenario(seed uint64) *poolScenario {
	rng := rand.New(rand.NewPCG(seed, 106))
	const ms = time.Millisecond
	jobTimes := []time.Duration{time.Second, 10 * ms, 100 * ms, 20 * time.Second, 400 * ms, 5 * time.Minute, 4 * time.Second}
	s := &poolScenario{
		jobTime:   jobTimes[seed%7],
		load:      []poolLoad{saturated, trickling, oneBatch}[seed%3],
		fault:     []poolFault{machineOff, noFault, serviceOff, eachStops}[seed%4],
		isDistant: seed%5 == 3,
		senders:   1 + rng.IntN(2),
		slots:     []int{1 + rng.IntN(2), 1, 1 << rng.IntN(4)},
		times:     map[string]time.Duration{},
		poisons:   rng.IntN(4),
	}
	jobs := min(800, max(40, int(10*time.Minute*time.Duration(s.totalSlots())/s.jobTime)))
	for n := range jobs {
		s.times[jobName(n)] = max(10*time.Millisecond, time.Duration(rng.ExpFloat64()*float64(s.jobTime)))
	}
	special := rng.Perm(jobs / 3)
	for _, n := range special[:s.poisons] {
		s.times[jobName(n)] = -1
	}
	s.times[jobName(special[s.poisons])] = min(time.Hour, time.Minute+300*s.jobTime)
	s.faultAt = time.Duration(rng.Float64() * float64(s.duration()) / 4)
	if rng.IntN(3) == 0 {
		s.repairAt = time.Minute + s.duration()/4
	}
	return s
}

func (s *poolScenario) totalSlots() (n int) {
	for _, slots := range s.slots {
		n += slots
	}
	return n
}

// duration returns the time that the healthy pool needs for the ordinary jobs.
func (s *poolScenario) duration() time.Duration {
	return s.jobTime * time.Duration(len(s.times)) / time.Duration(s.totalSlots())
}

func (s *poolScenario) backlog() int { return 8 * s.totalSlots() }

// patience returns how long the sender may take to act: a tolerated wait or failover_after, and the polls around it.
func (s *poolScenario) patience() time.Duration {
	if s.isDistant {
		return 4*time.Minute + 10*time.Second
	}
	if s.fault == noFault {
		return 35 * time.Second
	}
	return fsm.DefaultFailoverAfter + 35*time.Second
}

func (s *poolScenario) start(t *testing.T) *pool {
	p := newPool(t, s.senders, slices.Repeat([]time.Duration{0}, len(s.slots))...)
	for i, w := range p.workers {
		w.setSlots(s.slots[i])
		w.setJobTimes(func(job string) time.Duration { return s.times[job] })
		if s.isDistant {
			p.Host(w.name).SetDelay(40 * time.Millisecond)
		}
	}
	time.Sleep(time.Second)
	return p
}

func (s *poolScenario) submitAll(p *pool) {
	pace := s.jobTime / time.Duration(s.totalSlots())
	switch s.load {
	case oneBatch:
		p.submit(len(s.times))
	case saturated:
		p.keepBacklog(s.backlog(), len(s.times), pace)
	case trickling:
		for range s.times {
			p.submit(1)
			time.Sleep(2 * pace)
		}
	}
}

// applyFault applies the fault at its time, and ends it if it is to end.
func (s *poolScenario) applyFault(p *pool) {
	w := p.workers[0]
	time.Sleep(s.faultAt)
	var repair func()
	switch s.fault {
	case noFault:
		return
	case eachStops:
		w.stopEach()
		repair = w.startEach
	case serviceOff:
		w.setBroken(true)
		repair = func() {
			w.setBroken(false)
			time.Sleep(retry.FailingWorker.Limit())
		}
	case machineOff:
		p.Isolate(w.name)
		w.stopEach()
		repair = func() {
			p.Heal()
			w.startEach()
		}
	}
	p.record(workerFailed, "", w.name)
	if s.repairAt > 0 {
		time.Sleep(s.repairAt)
		repair()
		p.record(workerRecovered, "", w.name)
	}
}

// No free slot stays idle while a job waits elsewhere, no job is overtaken without limit, and only the loss of a machine
// repeats a job.
func TestPoolKeepsItsPromise(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	for seed := range tier.Sample[uint64](t, 3, 21) {
		s := newPoolScenario(seed)
		simnet.Run(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Logf("%s with %d jobs of %s; slots %v; %s; distant: %t", s.load, len(s.times), s.jobTime, s.slots, s.fault, s.isDistant)
			p := s.start(t)
			var faults sync.WaitGroup
			faults.Go(func() { s.applyFault(p) })
			s.submitAll(p)
			faults.Wait()
			p.awaitSlowly(5*time.Hour, func() bool { return p.finished() == p.jobs-s.poisons && p.deadLetters() >= s.poisons })
			p.wantNoIdleSlot(s.patience())
			p.wantNoStarvation(s.patience())
			if s.fault == machineOff {
				p.wantRepeats(p.jobs)
				return
			}
			p.wantRepeats(0)
			if n := p.deadLetters(); n != s.poisons {
				t.Errorf("%d poison files have left %d dead letters", s.poisons, n)
			}
		})
	}
}

// awaitSlowly is like [nodetest.Within] for a wait of hours.
func (p *pool) awaitSlowly(limit time.Duration, isDone func() bool) {
	p.t.Helper()
	took := nodetest.Within(p.t, limit, "the jobs", func() (bool, string) {
		time.Sleep(time.Second)
		return isDone(), fmt.Sprintf("%d of %d, and %d dead letters", p.finished(), p.jobs, p.deadLetters())
	})
	p.t.Logf("the last of %d jobs took %s more, with %d moves", p.jobs, took, p.moves())
}
