package delivery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

// profile describes a network path. A request takes one round trip plus its transfer time, which is
// limited by the bandwidth of one connection and by the shared bandwidth.
type profile struct {
	roundTrip time.Duration
	perConn   float64 // bytes per second; 0 means unlimited
	shared    float64 // bytes per second, of all requests together
	legacy    bool    // the collector is a Node.js collector, which accepts no batches
}

// linkNet is a link.Link that simulates a collector behind a network path, in a bubble's time.
type linkNet struct {
	profile

	mu       sync.Mutex
	free     time.Time // when the path has transferred all bytes so far
	arrivals []time.Time
	peak     int // highest value of inFlight
	inFlight int
}

// perFile is the protocol overhead of a file, in bytes.
const perFile = 300

func (n *linkNet) open(link.Endpoint) link.Link { return n }

func (n *linkNet) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	var bytes int64
	for _, o := range offers {
		bytes += o.Size + perFile
	}
	err := n.carry(ctx, len(offers), bytes)
	results := make([]spool.Result, len(offers))
	for i, o := range offers {
		results[i] = spool.Result{Receipt: spool.Receipt{ID: o.Key, Size: o.Size, Legacy: n.legacy}, Err: err}
	}
	return results
}

func (n *linkNet) Path() link.Path {
	return link.Path{RoundTrip: n.roundTrip, Near: n.roundTrip <= 2*time.Millisecond}
}

func (n *linkNet) Probe(context.Context) error { return nil }

func (n *linkNet) Settle(context.Context, spool.SpoolID, []spool.Watermark) error { return nil }

func (*linkNet) Ask(context.Context, string, []string) ([]spool.Processing, error) {
	return nil, failWith(link.Refused, link.CodeNotAcknowledged)
}

func (n *linkNet) Capabilities() link.Capabilities {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.arrivals) == 0 {
		return link.Capabilities{}
	}
	return link.Capabilities{Known: true, Legacy: n.legacy, Batches: !n.legacy}
}

// carry returns when the files have arrived and the response is back.
func (n *linkNet) carry(ctx context.Context, files int, bytes int64) error {
	n.mu.Lock()
	now := time.Now()
	if n.inFlight++; n.inFlight > n.peak {
		n.peak = n.inFlight
	}
	if n.free.Before(now) {
		n.free = now
	}
	n.free = n.free.Add(time.Duration(float64(bytes) / n.shared * float64(time.Second)))
	at := n.free
	if n.perConn > 0 {
		if own := now.Add(time.Duration(float64(bytes) / n.perConn * float64(time.Second))); own.After(at) {
			at = own
		}
	}
	n.mu.Unlock()
	timer := time.NewTimer(at.Add(n.roundTrip).Sub(now))
	defer timer.Stop()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.inFlight--
	}()
	select {
	case <-ctx.Done():
		return failWith(link.Unknown, link.CodeCanceled)
	case <-timer.C:
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for range files {
		n.arrivals = append(n.arrivals, time.Now())
	}
	return nil
}

// goodput returns the files per second between two points of the transfer, given as fractions of all files.
func (n *linkNet) goodput(from, to float64) float64 {
	a, b := int(from*float64(len(n.arrivals))), int(to*float64(len(n.arrivals)))-1
	return float64(b-a) / n.arrivals[b].Sub(n.arrivals[a]).Seconds()
}

// overLink sends files of 1 KiB over a link.
func overLink(t *testing.T, net *linkNet, files int) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.cfg.MaxConn = 30
		for i := range files {
			f, err := os.Create(filepath.Join(b.dir, fmt.Sprintf("f%06d", i)))
			if err == nil {
				err = errors.Join(f.Truncate(1<<10), f.Close()) // sparse, because /dev/shm may be small
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		b.startWith(net.open)
		for len(b.remaining()) > 0 {
			b.advance(10 * time.Second)
		}
		b.stop()
	})
	if len(net.arrivals) != files {
		t.Fatalf("%d files arrived, want %d", len(net.arrivals), files)
	}
}

var links = []struct {
	name    string
	profile profile
	files   int
	// best is the files per second that the profile allows with 30 requests.
	best  float64
	quick bool // small enough to run in the standard tier
}{
	{"loopback", profile{roundTrip: 2 * time.Millisecond, shared: 12 << 20}, 12_000, 9500, false},
	{"20 ms", profile{roundTrip: 20 * time.Millisecond, shared: 20 << 20}, 12_000, 15_900, false},
	{"200 ms", profile{roundTrip: 200 * time.Millisecond, shared: 8 << 20}, 20_000, 6350, false},
	{"200 ms, slow connections", profile{roundTrip: 200 * time.Millisecond, perConn: 89e3, shared: 4 << 20}, 40_000, 1650, false},
	{"LAN, slow connections", profile{roundTrip: 2 * time.Millisecond, perConn: 89e3, shared: 4 << 20}, 20_000, 2000, false},
	{"20 ms, Node.js", profile{roundTrip: 20 * time.Millisecond, shared: 4 << 20, legacy: true}, 1_000, 1470, true},
	{"200 ms, Node.js", profile{roundTrip: 200 * time.Millisecond, shared: 4 << 20, legacy: true}, 1_000, 150, true},
}

// In the second half of a backlog, the goodput is at least 80 % of the best possible.
func TestUploaderFillsTheLink(t *testing.T) {
	for _, c := range links {
		t.Run(c.name, func(t *testing.T) {
			if !c.quick {
				tier.Full(t)
				tier.NoRace(t)
			}
			t.Parallel()
			net := &linkNet{profile: c.profile}
			overLink(t, net, c.files)
			g := net.goodput(0.5, 0.95)
			t.Logf("%.0f files/s, %.0f over all, at most %d requests", g, net.goodput(0, 1), net.peak)
			if g < 0.8*c.best {
				t.Errorf("%.0f files a second, want 0.8 of %.0f", g, c.best)
			}
		})
	}
}

func (*linkNet) Act(context.Context, string, spool.WorkerAction, []string) ([]spool.Job, error) {
	return nil, &link.Error{Outcome: link.Refused, Code: link.CodeNotAcknowledged}
}

func (*linkNet) Follow(context.Context, string, spool.Follow) (spool.WorkerReport, error) {
	return spool.WorkerReport{}, &link.Error{Outcome: link.Refused, Code: link.CodeNotAcknowledged}
}
