package schedule

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// path describes a link whose connections share its rate equally.
type path struct {
	name      string
	rate      float64 // bytes per second
	roundTrip time.Duration
}

var (
	broadband = path{"100 Mbit/s", 12.5e6, 80 * ms}
	lte       = path{"5 Mbit/s", 625e3, 60 * ms}
	satellite = path{"1 Mbit/s", 125e3, 600 * ms}
	gprs      = path{"64 kbit/s", 8e3, 500 * ms}
	worst     = path{"16 kbit/s", 2e3, 2 * time.Second}
	paths     = []path{broadband, lte, satellite, gprs, worst}
)

const (
	tick           = 10 * ms
	handshakeBytes = 4000
)

// bottleneck runs a schedule over a path, in steps of one tick.
type bottleneck struct {
	path
	s       *Schedule[*testFile]
	ratio   float64 // bytes on the link per byte of work
	now     time.Time
	perConn float64 // the most bytes per second on one connection; 0 for no limit

	transfers   []*transfer
	idle        int // connections
	connections int
	added       uint64
	arrived     map[*testFile]time.Time
	peak        float64 // the most bytes on the link of all batches in flight
}

type transfer struct {
	Request[*testFile]
	began      time.Time
	wait       time.Duration // for round trips
	size, left float64
}

func newBottleneck(p path, ratio float64) *bottleneck {
	s := New[*testFile](Config{MaxRequests: 30, Rand: rand.New(rand.NewPCG(1, 2))})
	s.SetMaxLoaded(4096)
	return &bottleneck{path: p, s: s, ratio: ratio, now: epoch, arrived: map[*testFile]time.Time{}}
}

func (b *bottleneck) add(n int, size int64, urgent bool) (last *testFile) {
	for range n {
		b.added++
		last = &testFile{size: size, seq: b.added, urgent: urgent}
		b.s.Add(last)
	}
	return last
}

func (b *bottleneck) step() {
	b.s.SetPath(Path{RoundTrip: b.roundTrip, Near: b.roundTrip < tick})
	for r, ok := b.s.Next(b.now, unlimited); ok; r, ok = b.s.Next(b.now, unlimited) {
		size := float64(workOf(len(r.Files), totalSize(r.Files))) * b.ratio
		x := &transfer{Request: r, began: b.now, wait: b.roundTrip, size: size, left: size}
		if b.idle--; b.idle < 0 {
			b.idle, b.connections = 0, b.connections+1
			x.wait, x.left = 3*b.roundTrip, size+handshakeBytes
		}
		b.transfers = append(b.transfers, x)
	}
	sending, batched := 0.0, 0.0
	for _, x := range b.transfers {
		if x.left > 0 {
			sending++
		}
		batched += x.size * float64(x.load.small)
	}
	b.now, b.peak = b.now.Add(tick), max(b.peak, batched)
	b.transfers = slices.DeleteFunc(b.transfers, func(x *transfer) bool {
		if x.left > 0 {
			x.left -= min(b.rate/sending, cmp.Or(b.perConn, b.rate)) * tick.Seconds()
			return false
		}
		if x.wait -= tick; x.wait > 0 {
			return false
		}
		for _, f := range x.Files {
			b.arrived[f] = b.now
		}
		b.idle++
		b.s.Finish(b.now, x.Request, Result{Took: b.now.Sub(x.began), Files: len(x.Files), Bytes: totalSize(x.Files)})
		b.s.SetBatching(BatchingSupported)
		return true
	})
}

// runUntil steps until done returns true, and returns the elapsed time.
func (b *bottleneck) runUntil(t *testing.T, done func() bool) time.Duration {
	t.Helper()
	began := b.now
	for !done() {
		if b.step(); b.now.Sub(began) > time.Hour {
			t.Fatalf("stalled after %d of %d files", len(b.arrived), b.added)
		}
	}
	return b.now.Sub(began)
}

func (b *bottleneck) drained() bool { return len(b.arrived) == int(b.added) }

func (b *bottleneck) run(t *testing.T, d time.Duration) {
	end := b.now.Add(d)
	b.runUntil(t, func() bool { return !b.now.Before(end) })
}

// The schedule keeps the link busy with a backlog that takes a minute to send. Only a few seconds of
// traffic are in flight at a time, and a slow link gets at most three connections.
func TestBacklogOverABottleneck(t *testing.T) {
	for _, p := range paths {
		for seed := range uint64(8) {
			rng := rand.New(rand.NewPCG(seed, 0))
			ratio := []float64{1, 0.2}[seed%2]
			size := int64(p.rate / float64(5+rng.IntN(100)))
			size = min(max(size, 100), MaxBufferedSize)
			t.Run(fmt.Sprintf("%s, seed %d", p.name, seed), func(t *testing.T) {
				b := newBottleneck(p, ratio)
				b.add(int(60*p.rate/ratio/float64(size+fileOverhead)), size, false)
				took, inFlight := b.runUntil(t, b.drained), time.Duration(b.peak/p.rate*float64(time.Second))
				t.Logf("files of %d bytes: %s, at most %s in flight, %d connections", size, took, inFlight, b.connections)
				// The link may idle for a round trip after each flight. Memory limits a flight to maxWeight.
				flight := min(flightTime.Seconds(), maxWeight*ratio/p.rate)
				if limit := time.Duration(1.1*float64(time.Minute)*(1+p.roundTrip.Seconds()/flight)) + 10*p.roundTrip; took > limit {
					t.Errorf("took %s, want at most %s", took, limit)
				}
				if limit := 4 * (flightTime + p.roundTrip); inFlight > limit {
					t.Errorf("%s of the link were in flight, want at most %s", inFlight, limit)
				}
				if p.rate <= gprs.rate && b.connections > 3 {
					t.Errorf("%d connections, want at most 3", b.connections)
				}
			})
		}
	}
}

// The wait is the file's share of the link, a new connection, and one batch unless the file is urgent.
func TestSmallFileOvertakesOnABottleneck(t *testing.T) {
	for _, p := range paths {
		for name, c := range map[string]struct {
			files  int
			size   int64
			urgent bool
		}{
			"a large file":              {1, int64(100 * p.rate), false},
			"files of ten seconds each": {20, int64(10 * p.rate), false},
			"a backlog":                 {20_000, min(int64(p.rate/10), MaxSmallSize), true},
		} {
			b := newBottleneck(p, 1)
			b.add(c.files, c.size, false)
			b.run(t, 30*time.Second)
			f := b.add(1, 100, c.urgent)
			took := b.runUntil(t, func() bool { return !b.arrived[f].IsZero() })
			handshake := 3*p.roundTrip + time.Duration(4*handshakeBytes/p.rate*float64(time.Second))
			if took > handshake+time.Second {
				t.Errorf("%s: a file waited %s behind %s, want at most %s", p.name, took, name, handshake+time.Second)
			}
		}
	}
}

func TestBudgetFollowsTheLink(t *testing.T) {
	b := newBottleneck(satellite, 1)
	b.add(100_000, 500, false)
	for _, p := range []path{satellite, gprs, lte} {
		b.path = p
		b.run(t, 4*time.Minute)
		want := p.rate * (flightTime + p.roundTrip).Seconds()
		if got := float64(b.s.budget.work); got < want/2 || got > 2*want {
			t.Errorf("%s: a budget of %.0f bytes, want about %.0f", p.name, got, want)
		}
		b.add(100_000, 500, false)
	}
}
