//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// cutPath is a path across the link on which an upload is cut.
type cutPath struct {
	name     string
	tunnel   bool
	down     bool // to the site, from a member that is not its gateway
	compress string
}

var cutPaths = []cutPath{
	{name: "direct", compress: "auto"},
	{name: "uncompressed", compress: "never"},
	{name: "tunnel-up", tunnel: true, compress: "auto"},
	{name: "tunnel-down", tunnel: true, down: true, compress: "auto"},
	{name: "tunnel-down-uncompressed", tunnel: true, down: true, compress: "never"},
}

// start starts the nodes of the path and delivers one file. It returns the receiving host.
func (c cutPath) start(t testing.TB, p wan.Profile) (w *wanWorld, out *outbox, in *inbox, receiver *wan.Host) {
	var second *node
	if c.tunnel {
		w, second = newTunnelWorld(t, p)
	} else {
		w = newWANWorld(t, p)
	}
	from, to, cluster := w.site, w.centre, "up"
	if c.down {
		from, to, cluster = second, w.site, "down"
	}
	out, in = w.connect(from, to, cluster, []string{"compress: " + c.compress})
	if c.down {
		second.start()
	}
	w.start()
	w.deliver(out, in, wan.Readings(0, 1)...)
	t.Cleanup(from.kill) // a clean stop would wait for the large file
	return w, out, in, w.hosts[to]
}

// cutUpload cuts an upload when the receiver's TCP has received at least the given bytes of it. It returns
// those bytes, and how many of them the collector has kept.
func (w *wanWorld) cutUpload(out *outbox, in *inbox, receiver *wan.Host, after int64) (received, kept int64) {
	before := w.mostReceived(receiver)
	w.drop(out, wan.Incompressible(1, 4<<20))
	nodetest.Within(w.t, waitLimit, "a part of the file", func() (bool, string) {
		<-time.After(200 * time.Millisecond) // ss is a process
		received = w.mostReceived(receiver) - before
		return received >= after, fmt.Sprint(received, " bytes")
	})
	w.link.Silence()
	received = w.mostReceived(receiver) - before
	nodetest.Within(w.t, waitLimit, "the collector to keep the part", func() (bool, string) {
		parts, err := filepath.Glob(filepath.Join(in.dir, ".relay", "stage", "*-*"))
		for _, part := range parts {
			if info, err := os.Stat(part); err == nil {
				kept = max(kept, info.Size())
			}
		}
		return kept > 0, fmt.Sprint(parts, err)
	})
	return received, kept
}

// BenchmarkCutUpload reports the bytes that reached the collector's machine at 16 kbit/s and are not in the
// kept part of the file. They include the request's header and the overhead of TLS. Each run cuts at a
// random point.
func BenchmarkCutUpload(b *testing.B) {
	for _, c := range cutPaths {
		b.Run(c.name, func(b *testing.B) {
			w, out, in, receiver := c.start(b, losslessWorst())
			received, kept := w.cutUpload(out, in, receiver, 140<<10+time.Now().UnixMicro()%(32<<10))
			b.ReportMetric(float64(received-kept), "lost-B")
			b.ReportMetric(0, "ns/op")
		})
	}
}
