package node

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/tunnel"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// addSiteBehindBalancer starts a site whose only server gives each connection to the next of the members. The balancer
// sends header before the site's data.
func (w *world) addSiteBehindBalancer(name, header string, members ...*resident) *resident {
	w.t.Helper()
	host := w.Host(name + "-balancer")
	ln, err := host.Listen(w.t.Context(), "0.0.0.0:443", 0)
	w.must(err)
	var running sync.WaitGroup
	pump := func(to net.Conn, from io.Reader) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	running.Go(func() {
		for turn := 0; ; turn++ {
			site, err := ln.Accept()
			if err != nil {
				return
			}
			member, err := host.Dial(w.t.Context(), members[turn%len(members)].name+":"+httpapi.DefaultPort, 0)
			if err != nil {
				_ = site.Close()
				continue
			}
			running.Go(func() { pump(member, io.MultiReader(strings.NewReader(header), site)) })
			running.Go(func() { pump(site, member) })
		}
	})
	w.t.Cleanup(func() {
		_ = ln.Close()
		w.Reset(name+"-balancer", simnet.Anywhere)
		running.Wait()
	})
	settings := fmt.Sprintf(worldSite, name, `"https://`+name+`-balancer:443"`)
	return w.add(name, w.siteToken(name), strings.Replace(settings, "tunnel: true", "tunnel: true, fixed_servers: true", 1))
}

func TestRoundRobinBalancerIsAsPromptAsAStickyOne(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const delay = 50 * time.Millisecond
		w := newWorld(t, "n1", "n2", "n3")
		w.Host("sticky").SetDelay(delay)
		w.Host("shop").SetDelay(delay)
		sticky, shop := w.addSiteBehindBalancer("sticky", "", w.members[0]), w.addSiteBehindBalancer("shop", "", w.members...)
		w.awaitOK(sticky, shop)

		// connect opens tunnels at the same time, without the retries of a queue.
		connect := func(from, site *resident, callers int) time.Duration {
			began := time.Now()
			var calling sync.WaitGroup
			for range callers {
				calling.Go(func() {
					access := from.gateway.ToCollectors()
					conn, err := access.Route(t.Context(), dial.Dialer{From: access.From, Timeout: time.Second}, tunnel.AdminAddress(site.Status().NodeID))
					if err != nil {
						t.Errorf("%s to %s: %v", from.name, site.name, err)
						return
					}
					_ = conn.Close()
				})
			}
			calling.Wait()
			return time.Since(began)
		}
		for _, c := range []struct {
			callers          int
			pause, tolerance time.Duration
		}{
			{1, 0, 4 * delay},
			{1, time.Second, 4 * delay},
			{8, time.Second, 26 * delay}, // callers race for connections, but must not wait for one after another
		} {
			slowest := map[*resident]time.Duration{}
			for _, site := range []*resident{sticky, shop} {
				for _, from := range []int{0, 0, 0, 2, 1, 1} {
					time.Sleep(c.pause)
					slowest[site] = max(slowest[site], connect(w.members[from], site, c.callers))
				}
			}
			t.Logf("%d callers after %v: sticky %v, round robin %v", c.callers, c.pause, slowest[sticky], slowest[shop])
			if slowest[shop] > slowest[sticky]+c.tolerance {
				t.Error("round robin is slower")
			}
		}
		for _, from := range append([]*resident{sticky}, w.members...) {
			began := time.Now()
			from.send(shop, from.name)
			if shop.await(from.name); time.Since(began) > 4*time.Second {
				t.Errorf("the file from %s took %v", from.name, time.Since(began))
			}
		}
	})
}

func TestSiteReportsAProxyHeader(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		shop := w.addSiteBehindBalancer("shop", "PROXY UNKNOWN\r\n", w.members...)
		nodetest.Eventually(t, "the site names the cause", func() (bool, string) {
			status := shop.Status()
			text := fmt.Sprintf("%+v", status)
			return status.Status == httpapi.StatusStuck && strings.Contains(text, "PROXY protocol header"), text
		})
	})
}
