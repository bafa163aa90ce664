//go:build root && linux

package systemtest

import (
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// BenchmarkSiteFailover measures how long four sites behind NAT need to send and receive again after the only member in
// their files is gone. All settings have their defaults.
func BenchmarkSiteFailover(b *testing.B) {
	for _, fault := range []string{"stop", "power-cut", "power-cut-with-inbox", "power-cut-and-site-restart"} {
		b.Run(fault, func(b *testing.B) {
			w := newNATWorld(b, 3, 4)
			up, down := w.netInbox("up", "up"), w.outbox("down", "down")
			w.hubs[1].inboxes, w.hubs[2].outboxes = []*inbox{up}, []*outbox{down}
			if fault == "power-cut-with-inbox" {
				w.hubs[0].inboxes = []*inbox{w.netInbox("up-lost", "up")}
			}
			startAll(w.hubs...)
			w.hubs[0].mustRequest(http.MethodPut, "/v1/clusters/up", `{"mode":"one"}`)
			var sites []*node
			for i := range 4 {
				name := fmt.Sprint("shop-", i)
				site := w.clientOn(w.behind(3+i, false), name, 10088, w.siteToken(w.keyFile, name, "send:up", "collect:down"), "tunnel: true")
				site.net.servers, site.net.heartbeat = site.net.servers[:1], "1m"
				site.outboxes, site.inboxes = []*outbox{w.outbox(name, "up")}, []*inbox{w.netInbox(name, "down")}
				site.startReady()
				site.awaitTunnels(2)
				w.hubs[2].awaitCollector(name)
				sites = append(sites, site)
			}
			w.exchange("before", sites, up, down)
			began := time.Now()
			if fault == "stop" {
				w.hubs[0].stop()
			} else {
				w.destroy(0, w.hubs[0])
			}
			if fault == "power-cut-and-site-restart" {
				for _, site := range sites {
					site.kill()
					site.start()
				}
			}
			w.exchange("after", sites, up, down)
			b.ReportMetric(time.Since(began).Seconds(), "s")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// exchange sends eight files from each site to the cluster of the inbox up, and one from the outbox down to each site.
func (w *natWorld) exchange(name string, sites []*node, up *inbox, down *outbox) {
	w.writeFile(filepath.Join(down.dir, name), "down")
	var arrivals []string
	for _, site := range sites {
		arrivals = append(arrivals, filepath.Join(site.inboxes[0].dir, name))
		for i := range 8 {
			file := fmt.Sprint(name, site.name, i)
			w.writeFile(filepath.Join(site.outboxes[0].dir, file), "up")
			arrivals = append(arrivals, filepath.Join(up.dir+"*", file))
		}
	}
	for _, path := range arrivals {
		nodetest.Within(w.t, waitLimit, path, func() (bool, string) {
			found, err := filepath.Glob(path)
			return len(found) > 0, fmt.Sprint(err)
		})
	}
}
