//go:build root && linux

package systemtest

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// The benchmarks in this file measure what a remote site waits for. They mostly wait themselves, so
// several may run at once. Use -benchtime 1x.

// losslessWorst returns the worst link without its random loss.
func losslessWorst() wan.Profile {
	p := wan.Worst()
	p.Name, p.Loss = "lossless", 0
	return p
}

// onSlowLinks runs f for each of the slowest links, behind a NAT. The site has delivered one file.
func onSlowLinks(b *testing.B, f func(b *testing.B, w *wanWorld, out *outbox, in *inbox)) {
	for _, p := range []wan.Profile{wan.GPRS(), losslessWorst(), wan.Worst()} {
		b.Run(p.Name, func(b *testing.B) {
			p.NAT, p.Seed = true, uint64(time.Now().UnixNano())
			w := newWANWorld(b, p)
			out, in := w.upstream()
			out.nexthop = alarmRules
			w.start()
			w.deliver(out, in, wan.Readings(0, 1)...)
			f(b, w, out, in)
			b.ReportMetric(0, "ns/op")
			w.site.kill() // a clean stop would wait for the large file
		})
	}
}

// timeDelivery returns the seconds from dropping a small file until it is in the inbox.
func (w *wanWorld) timeDelivery(out *outbox, in *inbox, name string) float64 {
	file := wan.File{Name: name, Data: alarm.Data}
	w.drop(out, file)
	start := time.Now()
	w.await(in, file)
	return time.Since(start).Seconds()
}

var bytesReceived = regexp.MustCompile(`bytes_received:(\d+)`)

// mostReceived returns the most bytes that TCP has received on one connection of a host from the other
// end of the link.
func (w *wanWorld) mostReceived(host *wan.Host) (most int64) {
	sockets, err := host.Command(w.t.Context(), "ss", "--tcp", "--info", "not", "dst", host.Address).Output()
	if err != nil {
		w.t.Fatal(err)
	}
	for _, match := range bytesReceived.FindAllSubmatch(sockets, -1) {
		n, _ := strconv.ParseInt(string(match[1]), 10, 64) // it consists of digits
		most = max(most, n)
	}
	return most
}

// BenchmarkAlarmBehindALargeFile also reports the rate of the large file, which a short queue may lower.
func BenchmarkAlarmBehindALargeFile(b *testing.B) {
	onSlowLinks(b, func(b *testing.B, w *wanWorld, out *outbox, in *inbox) {
		w.drop(out, wan.Incompressible(1, 4<<20))
		start := time.Now()
		var delays []float64
		<-time.After(30 * time.Second)
		for i := range 7 {
			delays = append(delays, w.timeDelivery(out, in, fmt.Sprint("alarm-", i)))
			<-time.After(7 * time.Second)
		}
		b.ReportMetric(float64(w.mostReceived(w.link.Centre))/time.Since(start).Seconds(), "large-B/s")
		b.ReportMetric(delays[0], "first-s")
		slices.Sort(delays)
		b.ReportMetric(delays[len(delays)/2], "median-s")
		b.ReportMetric(delays[len(delays)-1], "max-s")
	})
}

// BenchmarkAlarmBehindANewUpload drops an alarm while the second connection may still be opening, and another
// one when it is open.
func BenchmarkAlarmBehindANewUpload(b *testing.B) {
	for _, p := range []wan.Profile{wan.GPRS(), losslessWorst()} {
		for _, route := range []string{"direct", "tunnel"} {
			b.Run(p.Name+"-"+route, func(b *testing.B) {
				w := newRebindingWorld(b, p, route == "tunnel")
				out, in := w.upstream()
				w.start()
				w.deliver(out, in, wan.Readings(0, 1)...)
				w.drop(out, wan.Incompressible(1, 4<<20))
				<-time.After(8 * time.Second)
				b.ReportMetric(w.timeDelivery(out, in, "early"), "early-s")
				<-time.After(20 * time.Second)
				b.ReportMetric(w.timeDelivery(out, in, "later"), "later-s")
				b.ReportMetric(0, "ns/op")
				w.site.kill()
			})
		}
	}
}

func BenchmarkFileAfterARebinding(b *testing.B) {
	onSlowLinks(b, func(b *testing.B, w *wanWorld, out *outbox, in *inbox) {
		var delays []float64
		for i := range 3 {
			for j := range 3 { // the connection measures its round trip
				w.deliver(out, in, wan.Readings(1+3*i+j, 1)...)
			}
			<-time.After(5 * time.Second)
			w.link.Rebind()
			delays = append(delays, w.timeDelivery(out, in, fmt.Sprint("after-", i)))
			out.awaitEmpty(waitLimit)
		}
		slices.Sort(delays)
		b.ReportMetric(delays[1], "median-s")
		b.ReportMetric(delays[2], "max-s")
	})
}
