//go:build root && linux

package systemtest

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// The benchmarks in this file measure how soon files flow again after a NAT has silently dropped all
// its mappings. Use -benchtime 1x. A case takes a few minutes and mostly waits, so several may run at once.

// rebindingLeads are the times from the start of a round until its rebinding. They vary the age of the
// connection, on which the stall timeout depends.
var rebindingLeads = []time.Duration{3 * time.Second, 6 * time.Second, 10 * time.Second, 16 * time.Second, 20 * time.Second}

// BenchmarkRebindingOfASender measures a site that sends. When the site is idle, the time ends with
// the arrival of a file that was dropped at the rebinding. During an upload, the time ends when a
// new connection carries the large file.
func BenchmarkRebindingOfASender(b *testing.B) {
	for _, p := range []wan.Profile{wan.Broadband(), wan.LTE(), wan.Satellite(), wan.GPRS()} {
		for _, route := range []string{"direct", "tunnel"} {
			for _, load := range []string{"idle", "upload"} {
				b.Run(p.Name+"-"+route+"-"+load, func(b *testing.B) {
					w := newRebindingWorld(b, p, route == "tunnel")
					out, in := w.upstream()
					w.start()
					w.deliver(out, in, wan.Readings(0, 1)...)
					var delays []time.Duration
					for round, lead := range rebindingLeads {
						if load == "idle" {
							delays = append(delays, w.rebindWhenIdle(out, in, round, lead))
						} else {
							delays = append(delays, w.rebindDuringUpload(out, in, p, round, lead))
						}
					}
					reportDelays(b, delays)
				})
			}
		}
	}
}

// BenchmarkRebindingOfAReceiver measures a file for a site with a tunnel and the default heartbeat. The
// delay depends on the time until the site's next heartbeat, so the rounds spread over one interval.
func BenchmarkRebindingOfAReceiver(b *testing.B) {
	w := newRebindingWorld(b, wan.LTE(), true)
	out, in := w.downstream()
	w.start()
	w.deliver(out, in, wan.Readings(0, 1)...)
	var delays []time.Duration
	for round := range 5 {
		delays = append(delays, w.rebindWhenIdle(out, in, round, time.Duration(2+14*round)*time.Second))
	}
	reportDelays(b, delays)
}

// newRebindingWorld is like newWANWorld, with the site behind a NAT. Each run loses different packets.
func newRebindingWorld(t testing.TB, p wan.Profile, tunnel bool) *wanWorld {
	t.Helper()
	p.NAT, p.Seed = true, uint64(time.Now().UnixNano())
	w := newWANWorld(t, p)
	if tunnel {
		w.site.net.options = append(w.site.net.options, "tunnel: true")
	}
	return w
}

// rebindWhenIdle rebinds the NAT after the link has been idle for lead. It returns how long the next file takes.
func (w *wanWorld) rebindWhenIdle(out *outbox, in *inbox, round int, lead time.Duration) time.Duration {
	<-time.After(lead)
	file := wan.Readings(1+round, 1)
	w.link.Rebind()
	start := time.Now()
	w.drop(out, file...)
	w.await(in, file...)
	delay := time.Since(start)
	out.awaitEmpty(waitLimit)
	return delay
}

// rebindDuringUpload rebinds the NAT when a large file has used the link for about lead, or sooner on a
// fast link. It returns how long the upload is interrupted.
func (w *wanWorld) rebindDuringUpload(out *outbox, in *inbox, p wan.Profile, round int, lead time.Duration) time.Duration {
	const (
		rest         = 8 * time.Second // of the file, after the rebinding
		maxBytes     = 32 << 20
		resumedBytes = 10 << 10 // more than the handshakes and headers, also through a tunnel
	)
	size := min(float64(p.BitsPerSecond)/8*(lead+rest).Seconds(), maxBytes)
	file := wan.Incompressible(uint64(1+round), int(size))
	w.link.ResetCounts()
	w.drop(out, file)
	w.awaitUpBytes(int64(size * lead.Seconds() / (lead + rest).Seconds()))
	old := w.receivedByPeer()
	w.link.Rebind()
	start := time.Now()
	nodetest.Within(w.t, waitLimit, "the upload to continue", func() (bool, string) {
		<-time.After(200 * time.Millisecond) // ss is a process
		received := w.receivedByPeer()
		for peer, n := range received {
			if _, isOld := old[peer]; !isOld && n >= resumedBytes {
				return true, ""
			}
		}
		return false, fmt.Sprint(received)
	})
	delay := time.Since(start)
	w.await(in, file)
	out.awaitEmpty(waitLimit)
	return delay
}

var socketLine = regexp.MustCompile(`(?m)^\S+\s+\d+\s+\d+\s+\S+\s+(\S+)\s.*bytes_received:(\d+)`)

// receivedByPeer returns the bytes that the centre's TCP has received from each remote address and port.
func (w *wanWorld) receivedByPeer() map[string]int64 {
	sockets, err := w.link.Centre.Command(w.t.Context(), "ss", "--tcp", "--info", "--numeric", "--oneline").Output()
	if err != nil {
		w.t.Fatal(err)
	}
	received := map[string]int64{}
	for _, match := range socketLine.FindAllStringSubmatch(string(sockets), -1) {
		if peer := match[1]; !strings.Contains(peer, "127.0.0.1") && !strings.Contains(peer, wan.CentreAddress+":") {
			received[peer], _ = strconv.ParseInt(match[2], 10, 64) // it consists of digits
		}
	}
	return received
}

// reportDelays logs the delays in their order, and reports their median and maximum.
func reportDelays(b *testing.B, delays []time.Duration) {
	b.Log(delays)
	slices.Sort(delays)
	b.ReportMetric(delays[len(delays)/2].Seconds(), "median-s")
	b.ReportMetric(delays[len(delays)-1].Seconds(), "max-s")
	b.ReportMetric(0, "ns/op")
}
