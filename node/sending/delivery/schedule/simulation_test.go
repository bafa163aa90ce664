package schedule

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// simulation plays the owner of a schedule and a collector that fails at random. Like a real owner,
// it calls the schedule only after an event or at a deadline that the schedule has reported.
type simulation struct {
	t   *testing.T
	s   *Schedule[*testFile]
	rng *rand.Rand
	now time.Time

	faultsUntil time.Time
	batching    Batching // what the collector reveals in its first response
	free        int      // descriptors

	files     []*testFile // indexed by seq
	onDisk    []*testFile
	flights   []flight
	probeEnds time.Time // zero without a probe
	delivered []*testFile
}

type flight struct {
	Request[*testFile]
	began, ends time.Time
}

const simDescriptors = 200

func newSimulation(t *testing.T, seed uint64) *simulation {
	rng := rand.New(rand.NewPCG(seed, 0))
	m := &simulation{
		t: t, rng: rng, now: epoch, free: simDescriptors,
		s:           New[*testFile](Config{MaxRequests: []int{1, 2, 4, 8, 30}[rng.IntN(5)], Rand: rand.New(rand.NewPCG(seed, 1))}),
		faultsUntil: epoch.Add(time.Duration(rng.IntN(120)) * time.Second),
		batching:    []Batching{BatchingSupported, BatchingSupported, BatchingUnsupported}[rng.IntN(3)],
	}
	m.s.SetMaxLoaded(rng.IntN(2048))
	sizes := []int64{0, 1 << 10, 1 << 10, MaxBufferedSize, MaxBufferedSize + 1, MaxSmallSize, large}
	sizes = sizes[:1+rng.IntN(len(sizes))]
	urgentPercent := []int{0, 2, 60}[rng.IntN(3)]
	m.s.SetPath(Path{Near: rng.IntN(2) == 0})
	for seq := range uint64(rng.IntN(1500)) {
		m.files = append(m.files, &testFile{size: sizes[rng.IntN(len(sizes))], seq: seq, urgent: rng.IntN(100) < urgentPercent})
	}
	m.onDisk = slices.Clone(m.files)
	return m
}

// run continues until all files are delivered.
func (m *simulation) run() {
	for steps := 0; len(m.delivered) < len(m.files); steps++ {
		if steps > 100_000 {
			m.t.Fatalf("only %d of %d files are delivered after %d steps", len(m.delivered), len(m.files), steps)
		}
		m.startWork()
		m.checkPlaces()
		m.checkLimits()
		m.now = m.nextEvent()
		m.endWork()
	}
	if m.s.inFlight != (inFlight{}) || m.free != simDescriptors {
		m.t.Errorf("after the last request: in flight %+v, %d free descriptors", m.s.inFlight, m.free)
	}
}

func (m *simulation) chance(percent int) bool {
	return m.now.Before(m.faultsUntil) && m.rng.IntN(100) < percent
}

func (m *simulation) later() time.Time { return m.now.Add(time.Duration(1+m.rng.IntN(1500)) * ms) }

func (m *simulation) startWork() {
	if m.chance(2) {
		m.s.Suspect(m.now)
	}
	if m.chance(5) { // an operator's command unloads some files
		m.onDisk = append(m.onDisk, m.s.Remove(func(*testFile, bool) bool { return m.chance(30) })...)
	}
	if m.s.StartProbe(m.now) {
		m.probeEnds = m.later()
	}
	n := min(len(m.onDisk), m.s.ToLoad(len(m.files)-len(m.onDisk)-len(m.delivered)))
	for _, f := range m.onDisk[:n] {
		m.s.Add(f)
	}
	m.onDisk = m.onDisk[n:]
	m.s.Advance(m.now)
	for {
		r, ok := m.s.Next(m.now, m.free)
		if !ok {
			return
		}
		m.checkRequest(r)
		m.free -= r.Descriptors
		m.flights = append(m.flights, flight{r, m.now, m.later()})
	}
}

// nextEvent returns the next time at which the owner wakes up.
func (m *simulation) nextEvent() time.Time {
	var times []time.Time
	for _, f := range m.flights {
		times = append(times, f.ends)
	}
	if !m.probeEnds.IsZero() {
		times = append(times, m.probeEnds)
	}
	if _, until, ok := m.s.FirstDelayed(); ok {
		times = append(times, until)
	}
	if at, ok := m.s.RetryAt(); ok && at.After(m.now) {
		times = append(times, at)
	}
	if len(times) == 0 {
		m.t.Fatalf("stalled with %d of %d files delivered", len(m.delivered), len(m.files))
	}
	return slices.MinFunc(times, time.Time.Compare)
}

func (m *simulation) endWork() {
	if m.probeEnds.Equal(m.now) {
		m.probeEnds = time.Time{}
		m.s.EndProbe()
		if m.chance(50) {
			m.s.Fail(m.now, Failure{Unreachable: true})
		} else {
			m.s.Recover()
		}
	}
	m.flights = slices.DeleteFunc(m.flights, func(f flight) bool {
		if f.ends.After(m.now) {
			return false
		}
		m.respond(f)
		return true
	})
}

func (m *simulation) respond(f flight) {
	m.free += f.Descriptors
	result := Result{Took: m.now.Sub(f.began), Failed: m.chance(20)}
	if result.Failed {
		m.s.Finish(m.now, f.Request, result)
		m.s.Fail(m.now, Failure{Unreachable: m.chance(30), Policy: retry.Work})
		m.s.Requeue(f.Files)
		return
	}
	for _, file := range f.Files {
		if m.chance(5) {
			file.suspect = m.chance(50)
			m.s.Delay(file, m.now.Add(m.s.Backoff(m.rng.IntN(9), 0)))
			continue
		}
		m.delivered = append(m.delivered, file)
		result.Files, result.Bytes = result.Files+1, result.Bytes+file.size
	}
	m.s.Finish(m.now, f.Request, result)
	m.s.Recover()
	m.s.SetBatching(m.batching)
}

// checkRequest checks a request that has just started and is not yet in m.flights.
func (m *simulation) checkRequest(r Request[*testFile]) {
	n, b := len(r.Files), m.s.Health()
	switch {
	case n == 0 || n > MaxBatchFiles || n > 1 && totalSize(r.Files) >= fastBatchBytes+MaxSmallSize:
		m.t.Fatalf("a request has %d files of %d bytes", n, totalSize(r.Files))
	case n > 1 && slices.ContainsFunc(r.Files, func(f *testFile) bool { return IsLarge(f.size) }):
		m.t.Fatal("a large file is in a batch")
	case n > 1 && (m.s.batching != BatchingSupported || !b.OK()):
		m.t.Fatal("a batch goes to a collector that must get single files")
	case b.State == Unreachable || !m.probeEnds.IsZero():
		m.t.Fatal("a request goes to a collector that must get only probes")
	case !b.OK() && (m.s.inFlight.small > 1 || r.load.large > 0 && len(m.flights) > 0 || m.now.Before(b.Until)):
		m.t.Fatal("a trial request started too early")
	}
}

// checkPlaces checks that every file is in exactly one place.
func (m *simulation) checkPlaces() {
	places := [][]*testFile{m.onDisk, slices.Collect(m.s.Waiting()), m.delivered}
	for _, f := range m.flights {
		places = append(places, f.Files)
	}
	count := make([]int, len(m.files))
	for _, files := range places {
		for _, f := range files {
			count[f.seq]++
		}
	}
	if i := slices.IndexFunc(count, func(n int) bool { return n != 1 }); i >= 0 {
		m.t.Fatalf("file %d is in %d places", i, count[i])
	}
}

func (m *simulation) checkLimits() {
	s := m.s
	for _, l := range s.lanes() {
		if l.bytes != totalSize(l.files) || slices.ContainsFunc(l.files, func(f *testFile) bool { return s.laneOf(f) != l }) {
			m.t.Fatal("a lane has a wrong size or a file of another lane")
		}
	}
	var sum inFlight
	for _, f := range m.flights {
		sum.add(f.load, 1)
	}
	switch {
	case s.inFlight != sum:
		m.t.Fatalf("in flight: %+v, want %+v", s.inFlight, sum)
	case len(m.flights) > s.maxRequests || s.Limit() < 1 || s.Limit() > s.maxRequests:
		m.t.Fatalf("%d requests at a limit of %d, want at most %d", len(m.flights), s.Limit(), s.maxRequests)
	case sum.weight > maxWeight+int64(1+min(1, sum.urgentSmall))*(batchBytes+fastBatchBytes/4):
		m.t.Fatalf("the small files in flight weigh %d", sum.weight)
	case m.free < -minDescriptors:
		m.t.Fatalf("%d descriptors are free", m.free)
	case s.Pace() < minPace:
		m.t.Fatalf("the pace is %d", s.Pace())
	}
}

func TestSimulation(t *testing.T) {
	tier.NoRace(t)
	for seed := range tier.Sample[uint64](t, 50, 200) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { newSimulation(t, seed).run() })
	}
}

func TestSameInputsGiveTheSameDecisions(t *testing.T) {
	for seed := range uint64(10) {
		a, b := newSimulation(t, seed), newSimulation(t, seed)
		a.run()
		b.run()
		if !a.now.Equal(b.now) || !slices.EqualFunc(a.delivered, b.delivered, func(x, y *testFile) bool { return *x == *y }) {
			t.Errorf("seed %d: two runs differ", seed)
		}
	}
}
