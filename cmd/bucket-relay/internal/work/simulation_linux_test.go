package work

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// scenario is a load on a farm, with faults. The seed decides the inputs, but not the order of the goroutines.
type scenario struct {
	seed        uint64
	pools       []int // their sizes
	lasting     int   // members that serve the first pool with each
	slots       int
	kinds       []jobKind // of the jobs that are not healthy
	poison      jobKind   // of one job
	faults      []faultKind
	restartsHub bool
	isDistant   bool // a round trip takes 60 ms
}

const (
	// stormTime is how long jobs arrive and faults begin.
	stormTime = 4 * time.Minute
	// longSleep outlasts a worker's entry in the table.
	longSleep = 11 * lease
)

// newScenario combines the pools, the faults and the poison jobs in turn.
func newScenario(seed uint64) scenario {
	all := []faultKind{sleeps, sleeps, isCutOff, resumes, resumes, isReplaced, getsSIGTERM, losesItsJobs}
	s := scenario{
		seed:        seed,
		pools:       []int{3},
		slots:       1 + int(seed/2%2),
		kinds:       []jobKind{failing, invalid, failingOnOne},
		poison:      []jobKind{healthy, killing, stopping}[seed%3],
		faults:      all,
		restartsHub: true,
		isDistant:   seed%7 >= 5,
	}
	if seed%2 == 1 {
		s.pools = []int{2, 2}
		s.kinds = append(s.kinds, failingLater, failingLater)
	}
	if seed%2 == 1 && seed/6%2 == 1 {
		s.poison = []jobKind{healthy, killingLater, stoppingLater}[seed%3]
	}
	if s.poison != healthy {
		s.slots = 2
	}
	if seed%5 == 4 { // no outage excuses a repetition or a further attempt
		s.faults = []faultKind{getsSIGTERM}
		s.restartsHub = false
	}
	return s
}

// The three properties of simulation_properties_linux_test.go hold through any faults.
func TestSenderOwnsEveryJob(t *testing.T) {
	tier.Quick(t, "Every job ends")
	tier.NoRace(t)
	for seed := range tier.Sample[uint64](t, 1, 30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, newScenario(seed).run)
		})
	}
}

// Three members share a pool with a machine of work. Two of them run each.
func TestBothKindsOfRunnerShareAPool(t *testing.T) {
	tier.NoRace(t)
	for seed := range tier.Sample[uint64](t, 1, 12) {
		s := scenario{
			seed:        seed,
			pools:       []int{1},
			lasting:     2,
			slots:       1 + int(seed%2),
			kinds:       []jobKind{failing, invalid, failingOnOne},
			poison:      healthy,
			faults:      []faultKind{isCutOff, resumes, isReplaced, getsSIGTERM},
			restartsHub: true,
		}
		if seed%4 == 3 { // no outage excuses a repetition
			s.faults = []faultKind{getsSIGTERM}
			s.restartsHub = false
		}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, s.run)
		})
	}
}

func (s scenario) run(t *testing.T) {
	t.Logf("%+v", s)
	f := newMixedFarm(t, s.slots, s.lasting, s.pools...)
	s.storm(f)
	f.awaitOutcomes(20 * time.Minute)
	for i, j := range f.listFailed() {
		if i%2 == 0 {
			f.retry(j)
		} else {
			f.remove(j)
		}
	}
	f.awaitOutcomes(8 * time.Minute)
	f.awaitAllOK(longSleep + 3*time.Minute)
}

// storm submits jobs and begins faults. Some faults outlast it.
func (s scenario) storm(f *farm) {
	ctx, cancel := context.WithTimeout(f.t.Context(), stormTime)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for i, m := range f.machines {
		rng := rand.New(rand.NewPCG(s.seed, uint64(i+1)))
		m.isReplaced.Store(rng.IntN(2) == 0)
		if s.isDistant {
			f.Host(m.host).SetDelay(30 * time.Millisecond)
		}
		wg.Go(func() { s.disturb(ctx, m, rng) })
	}
	rng := rand.New(rand.NewPCG(s.seed, 0))
	f.submit(s.poison, 2*time.Second)
	for s.submitBatch(f, rng); await.Sleep(ctx, between(rng, 2*time.Second, 10*time.Second)); {
		s.operate(f, rng)
	}
}

func (s scenario) submitBatch(f *farm, rng *rand.Rand) {
	for range 4 * s.slots {
		kind := healthy
		if rng.IntN(5) == 0 {
			kind = choose(rng, s.kinds)
		}
		f.submit(kind, between(rng, 1200*time.Millisecond, 12*time.Second))
	}
}

// operate does one thing at the hub.
func (s scenario) operate(f *farm, rng *rand.Rand) {
	failed, unfinished := f.listFailed(), f.unfinished()
	action, pick := rng.IntN(12), rng.IntN(1000)
	switch {
	case len(unfinished) < 6*s.slots:
		s.submitBatch(f, rng)
	case action < 3:
		if j := unfinished[pick%len(unfinished)]; j != f.jobs[0] { // the poison job runs to its end
			f.cancel(j)
		}
	case action < 5 && len(failed) > 0:
		f.retry(failed[pick%len(failed)])
	case action == 5 && len(failed) > 0:
		f.remove(failed[pick%len(failed)])
	case action == 6 && s.restartsHub:
		f.hub.restart(pick%2 == 0, between(rng, time.Second, 20*time.Second))
		f.wantStillFailed(failed)
	}
}

// disturb begins faults on a machine, mostly while all its slots are in use.
func (s scenario) disturb(ctx context.Context, m *machine, rng *rand.Rand) {
	for await.Sleep(ctx, between(rng, 10*time.Second, 90*time.Second)) {
		next := fault{kind: choose(rng, s.faults), lasts: choose(rng, []time.Duration{restartDelay, lease / 2, 2 * lease, 4 * lease})}
		if next.kind == getsSIGTERM {
			next.lasts = restartDelay
		}
		if next.kind == sleeps && rng.IntN(3) == 0 {
			next.lasts = longSleep
		}
		for i := 0; i < 40 && !m.isBusy(); i++ {
			await.Sleep(ctx, tick)
		}
		select {
		case m.faults <- next:
		case <-ctx.Done():
		}
		await.Sleep(ctx, next.lasts)
	}
}

func between(rng *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(rng.Int64N(int64(most-least)))).Round(time.Millisecond)
}

func choose[T any](rng *rand.Rand, options []T) T { return options[rng.IntN(len(options))] }
