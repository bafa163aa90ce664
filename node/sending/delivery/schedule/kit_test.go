package schedule

import (
	"math"
	"math/rand/v2"
	"time"
)

const (
	small     = 1
	large     = MaxSmallSize + 1
	unlimited = math.MaxInt / 4 // free descriptors
)

const ms = time.Millisecond

var epoch = time.Unix(1e9, 0)

type testFile struct {
	size    int64
	seq     uint64
	suspect bool
	urgent  bool
}

func (f *testFile) Size() int64        { return f.size }
func (f *testFile) Position() Position { return Position{Seq: f.seq} }
func (f *testFile) Suspect() bool      { return f.suspect }

func (f *testFile) Urgent() bool { return f.urgent }

// fixture is a schedule whose requests end when the test calls finish.
type fixture struct {
	*Schedule[*testFile]
	free    int // descriptors
	running []Request[*testFile]
	added   uint64
}

// newFixture returns a fixture for a collector that supports batches, with a fixed request limit
// and a fast link.
func newFixture(maxRequests int) *fixture {
	s := New[*testFile](Config{MaxRequests: maxRequests, Rand: rand.New(rand.NewPCG(1, 2))})
	s.SetBatching(BatchingSupported)
	s.SetMaxLoaded(4096)
	s.SetPath(Path{Near: true})
	s.concurrency.extra = maxRequests
	s.budget.set(maxBudget)
	s.budget.measured = epoch
	s.applyBudget()
	return &fixture{Schedule: s, free: unlimited}
}

// add adds n files of the given size and returns them.
func (x *fixture) add(n int, size int64) (files []*testFile) {
	for range n {
		x.added++
		f := &testFile{size: size, seq: x.added}
		files = append(files, f)
		x.Add(f)
	}
	return files
}

// dispatch starts all requests that may start at the given time and returns them.
func (x *fixture) dispatch(now time.Time) (started []Request[*testFile]) {
	for {
		r, ok := x.Next(now, x.free)
		if !ok {
			return started
		}
		x.free -= r.Descriptors
		started, x.running = append(started, r), append(x.running, r)
	}
}

// finish ends the i-th running request without a measurement.
func (x *fixture) finish(i int) Request[*testFile] {
	r := x.running[i]
	x.running = append(x.running[:i], x.running[i+1:]...)
	x.free += r.Descriptors
	x.Finish(epoch, r, Result{})
	return r
}

// refill tops up the small lane, and the large lane if withLarge is set.
func (x *fixture) refill(withLarge bool) {
	x.add((x.maxRequests+1)*MaxBatchFiles-x.normal.small.len(), small)
	if withLarge {
		x.add(4-x.normal.large.len(), large)
	}
}

func (r Request[F]) isLarge() bool { return r.load.large > 0 }
