//go:build root && linux

package systemtest

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// worstLink returns the worst supported link. A cold start on it takes over a minute, so only a
// full-length run uses its rate and loss. Other runs keep its round trip.
func worstLink() wan.Profile {
	p := wan.Worst()
	if !isFull() {
		p.BitsPerSecond, p.Loss = 256e3, 0
	}
	return p
}

// awaitUpBytes waits until the link has carried n bytes from the site since the last reset.
func (w *wanWorld) awaitUpBytes(n int64) {
	w.t.Helper()
	nodetest.Within(w.t, waitLimit, fmt.Sprintf("%d bytes on the link", n), func() (bool, string) {
		counts := w.link.Counts()
		return counts.Up.Bytes >= n, fmt.Sprintf("%+v", counts)
	})
}

// checkUpBytes checks that the site has sent at most factor times the bytes of files.
func (w *wanWorld) checkUpBytes(factor float64, files ...wan.File) {
	w.t.Helper()
	counts := w.link.Counts()
	ratio := float64(counts.Up.Bytes) / float64(wan.TotalBytes(files))
	w.t.Logf("%.2f bytes sent per payload byte; %+v", ratio, counts)
	if ratio > factor {
		w.t.Errorf("the site sent %.2f bytes per payload byte, want at most %.2f", ratio, factor)
	}
}

func TestFilesCrossTheWorstLinkBothWays(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, worstLink())
	upOut, upIn := w.upstream()
	downOut, downIn := w.downstream()
	files := append(wan.Readings(0, 3), wan.Incompressible(1, 20<<10))
	w.drop(upOut, files...)
	w.drop(downOut, files...)
	w.centre.startReady()
	w.site.start()
	w.await(upIn, files...)
	w.await(downIn, files...)
	upOut.awaitEmpty(waitLimit)
	downOut.awaitEmpty(waitLimit)
	t.Logf("%+v", w.link.Counts())
}

func TestSendCrossesTheWorstLink(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, worstLink())
	_, in := w.upstream()
	w.centre.startReady()
	w.centre.awaitCollector(in.id)
	file := wan.Incompressible(1, 20<<10)
	path := filepath.Join(w.mkdir("send"), file.Name)
	w.writeFile(path, string(file.Data))
	send := w.command(w.site, "send", "--addr", "https://"+wan.CentreAddress+":10088", "--token-file", w.tokenFile, "--to", "up", path)
	if out, err := send.CombinedOutput(); err != nil {
		t.Fatalf("send: %v\n%s", err, out)
	}
	w.await(in, file)
}

// The whole file fits into the socket buffer and needs twice the response timeout to leave it. The
// collector receives half of the 16 KiB/s that earlier releases required.
func TestSlowBodyIsSentOnce(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Profile{BitsPerSecond: 64e3, RoundTrip: 100 * time.Millisecond, Buffer: 4 * time.Second})
	out, in := w.upstream()
	w.start()
	w.deliver(out, in, wan.Readings(0, 1)...)
	file := wan.Incompressible(1, 100<<10)
	if counts := w.deliver(out, in, file); counts.Up.Connects > 1 {
		t.Errorf("%d new connections, want at most 1", counts.Up.Connects)
	}
	w.checkUpBytes(1.3, file)
}

// The file is smaller than 1 MiB, from which earlier releases resumed.
func TestUploadResumesAfterAnOutage(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Profile{BitsPerSecond: 1e6, RoundTrip: 400 * time.Millisecond, Buffer: 200 * time.Millisecond})
	out, in := w.upstream()
	w.start()
	file := wan.Incompressible(1, 600<<10)
	w.link.ResetCounts()
	w.drop(out, file)
	w.awaitUpBytes(400 << 10)
	w.link.Silence()
	nodetest.Within(t, waitLimit, "the site to notice the outage", func() (bool, string) {
		target := targetOf(w.site, in.id)
		return target.State == httpapi.TargetBackoff, fmt.Sprintf("%+v", target)
	})
	w.link.Restore()
	w.await(in, file)
	w.checkUpBytes(1.45, file)
}

// The collector does not notice the rebinding, so the retry must take the file over from the
// earlier request.
func TestUploadResumesAfterARebinding(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Profile{BitsPerSecond: 2e6, RoundTrip: 60 * time.Millisecond, Buffer: 200 * time.Millisecond, NAT: true})
	out, in := w.upstream()
	w.start()
	file := wan.Incompressible(1, 900<<10)
	w.link.ResetCounts()
	w.drop(out, file)
	w.awaitUpBytes(600 << 10)
	w.link.Rebind()
	start := time.Now()
	w.await(in, file)
	t.Logf("the file arrived %v after the rebinding", time.Since(start))
	w.checkUpBytes(1.35, file)
	if connects := w.link.Counts().Up.Connects; connects > 5 {
		t.Errorf("%d connections, so the collector rejected retries", connects)
	}
}

// Every pooled connection is dead after a rebinding. Trying each would send the file several times.
func TestRebindingRetiresAllIdleConnections(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Profile{BitsPerSecond: 100e6, RoundTrip: 60 * time.Millisecond, NAT: true})
	out, in := w.upstream()
	w.start()
	w.deliver(out, in, wan.Readings(0, 1)...)
	var large []wan.File
	for seed := range uint64(8) {
		large = append(large, wan.Incompressible(seed, 3<<20))
	}
	if counts := w.deliver(out, in, large...); counts.Up.Connects == 0 {
		t.Fatal("the site used only one connection, so the test proves nothing")
	}
	w.link.Rebind()
	start := time.Now()
	file := wan.Incompressible(9, 1000)
	counts := w.deliver(out, in, file)
	t.Logf("the file arrived %v after the rebinding; %+v", time.Since(start), counts)
}

// A full-length run is silent for 20 s of every 60. Other runs shorten both phases. In either case
// the backlog needs more than one period, and the silence outlasts the stall timeout.
func TestFlappingLinkDrainsItsBacklog(t *testing.T) {
	t.Parallel()
	p, up, down := wan.Profile{BitsPerSecond: 1e6, RoundTrip: 100 * time.Millisecond, Buffer: 200 * time.Millisecond}, 5*time.Second, 6*time.Second
	if isFull() {
		p.BitsPerSecond, p.RoundTrip, p.Buffer, up, down = 128e3, 500*time.Millisecond, time.Second, 40*time.Second, 20*time.Second
	}
	w := newWANWorld(t, p)
	out, in := w.upstream()
	w.start()
	files := append(wan.Readings(0, 100), wan.Incompressible(1, 900<<10))
	w.link.ResetCounts()
	w.drop(out, files...)
	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for silent := false; ; silent = !silent {
			change, length := w.link.Restore, up
			if silent {
				change, length = w.link.Silence, down
			}
			change()
			select {
			case <-time.After(length):
			case <-t.Context().Done():
				return
			}
		}
	}()
	w.await(in, files...)
	w.checkUpBytes(1.5, files...)
}
