//go:build root && linux

package systemtest

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// BenchmarkEffectsOfDistance reports three things that depend on whether a collector is near: the bytes per
// payload byte, the limit of concurrent requests, and the connection attempts in the second minute of an
// outage. The link's round trip is 30 ms, so all three change if dial's threshold is raised above that. Use
// -benchtime 1x.
func BenchmarkEffectsOfDistance(b *testing.B) {
	w := newWANWorld(b, wan.Profile{BitsPerSecond: 256e3, RoundTrip: 30 * time.Millisecond, Buffer: time.Second})
	out, in := w.upstream()
	w.start()
	w.deliver(out, in, wan.Readings(0, 1)...)
	log := wan.Logs(0, 1)
	b.ReportMetric(float64(w.deliver(out, in, log...).Bytes())/float64(wan.TotalBytes(log)), "B/payload-B")

	for _, photo := range photos(3, 200<<10) {
		w.deliver(out, in, photo)
	}
	b.ReportMetric(float64(targetOf(w.site, in.id).Limit), "requests")

	w.centre.kill()
	w.drop(out, wan.Readings(1, 1)...)
	<-time.After(time.Minute)
	w.link.ResetCounts()
	<-time.After(time.Minute)
	b.ReportMetric(float64(w.link.Counts().Up.Connects), "connects")
	b.ReportMetric(0, "ns/op")
}
