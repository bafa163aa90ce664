package systemtest

import (
	"fmt"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// deliverWithCompression sends a backlog of small files from a node with `compress: always`. It returns that node.
func deliverWithCompression(w *world, in *inbox, uploaderBin, collectorBin string) *node {
	w.t.Helper()
	out := w.outbox("out", in.cluster, "compress: always")
	up, down := w.node("up", out), w.node("down", in)
	up.bin, down.bin = uploaderBin, collectorBin
	var names []string
	for i := range 200 {
		names = append(names, fmt.Sprint("file-", i))
	}
	w.store(out, names...)
	down.startReady()
	up.startReady()
	nodetest.Within(w.t, waitLimit, "all files", func() (bool, string) {
		got := inboxNames(w.t, in)
		return len(got) >= len(names), fmt.Sprint(len(got))
	})
	out.awaitEmpty(waitLimit)
	readInboxOf(w.t, in.dir, identifyStored, nil).checkIDs(names...)
	return up
}

// wantOneDecline checks that the node has fallen back to ordinary connections without a failed attempt.
func wantOneDecline(t *testing.T, up *node) {
	t.Helper()
	var status struct {
		Spools []struct {
			Outbox struct{ Failures map[string]int }
		}
	}
	up.spools(&status)
	if n, failures := strings.Count(up.output(), "sending without compression"), status.Spools[0].Outbox.Failures; n != 1 || len(failures) > 0 {
		t.Errorf("the decline was logged %d times, and the failures are %v; want once and none:\n%s", n, failures, up.output())
	}
}

func TestReleasedAndCurrentNodesCompress(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released := previousBinary(t)
	for _, bins := range [][2]string{{released, ""}, {"", released}} {
		w := newWorld(t)
		up := deliverWithCompression(w, w.inbox("c1", "json"), bins[0], bins[1])
		if strings.Contains(up.output(), "sending without compression") {
			t.Errorf("the collector has declined compression:\n%s", up.output())
		}
	}
}

func TestHTTPProxyDeclinesCompression(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	in := w.inbox("c1", "json")
	in.listed.port = serveHTTP(t, httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: fmt.Sprint("127.0.0.1:", in.port)}))
	wantOneDecline(t, deliverWithCompression(w, in, "", ""))
}

// The Node.js collector stores every request as a file, so the negotiation must not be a request.
func TestNodeJSCollectorDeclinesCompression(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	o, w := newLegacyPrograms(t), newWorld(t)
	dir, p := o.collector(o.network(), "legacy", "", freePort(t))
	w.cluster("legacy").add("legacy", awaitListening(t, p))
	out := w.outbox("out", "legacy", "compress: always")
	up := w.node("up", out)
	up.startReady()
	names := []string{"a", "b", "c"}
	dropNamed(t, out.dir, names)
	awaitNamed(t, dir, names)
	wantOneDecline(t, up)
	if got := listFiles(t, dir); len(got) != len(names) || !p.running() {
		t.Errorf("the collector has the files %q:\n%s", got, p.output())
	}
}
