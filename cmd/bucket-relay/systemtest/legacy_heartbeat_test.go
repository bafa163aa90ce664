package systemtest

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// legacyHost runs real Node.js collectors of one cluster on one address. Each sends a heartbeat
// every second, through a proxy that counts them.
type legacyHost struct {
	*legacyPrograms
	node        *node
	cluster, ip string
	server      string
	responses   atomic.Int64
}

func newLegacyHost(t *testing.T, n *node, cluster string) *legacyHost {
	h := &legacyHost{legacyPrograms: newLegacyPrograms(t), node: n, cluster: cluster, ip: loopback()}
	target, err := url.Parse(n.admin)
	if err != nil {
		t.Fatal(err)
	}
	h.server = fmt.Sprintf("http://127.0.0.1:%d", serveHTTP(t, &httputil.ReverseProxy{
		Rewrite:        func(r *httputil.ProxyRequest) { r.SetURL(target) },
		ModifyResponse: func(*http.Response) error { h.responses.Add(1); return nil },
	}))
	return h
}

// start runs a collector with the given port setting, which may be "undefined".
func (h *legacyHost) start(port string) (p *process, listensAt int) {
	p = h.run("bucket-collector", fmt.Sprintf("address:%q, port:%s, spool:%q, log:console.log, network:{server:%q, cluster:%q, heatbeat:'* * * * * *'}, %s",
		h.ip, port, h.t.TempDir(), h.server, h.cluster, terminateAfterHeartbeat))
	return p, awaitListening(h.t, p)
}

func (h *legacyHost) awaitHeartbeats(n int64) {
	h.t.Helper()
	want := h.responses.Load() + n
	nodetest.Within(h.t, waitLimit, "heartbeats", func() (bool, string) { return h.responses.Load() >= want, "" })
}

// awaitPorts waits until the table has exactly the given ports as present and as absent.
func (h *legacyHost) awaitPorts(present, absent []int) {
	h.t.Helper()
	slices.Sort(present)
	nodetest.Within(h.t, waitLimit, fmt.Sprintf("ports %v present and %v absent", present, absent), func() (bool, string) {
		collectors := h.node.table().Clusters[h.cluster].Collectors
		got := map[bool][]int{}
		for _, c := range collectors {
			got[c.Absent == ""] = append(got[c.Absent == ""], c.Port)
		}
		slices.Sort(got[true])
		listed := len(legacyClusters(h.t, h.node.admin)[h.cluster])
		return slices.Equal(got[true], present) && slices.Equal(got[false], absent) && listed == len(present), fmt.Sprintf("%+v", collectors)
	})
}

// startLegacyNetwork starts a node whose collector ports begin at a port that no other test uses,
// because the Node.js collector listens on every address.
func startLegacyNetwork(t *testing.T, firstPort int) *node {
	n := newWorld(t).member("n1")
	n.net.heartbeat = "1s"
	n.net.options = append(n.net.options, fmt.Sprintf("collector_port_start: %d", firstPort))
	n.startReady()
	return n
}

func TestNodeJSCollectorSendsHeartbeatsWithoutItsID(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, port := range map[string]string{"configured port": fmt.Sprint(freePort(t)), "no port": "undefined"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newLegacyHost(t, startLegacyNetwork(t, 7300), "c")
			p, at := h.start(port)
			h.awaitHeartbeats(6)
			h.awaitPorts([]int{at}, nil)
			ids := h.node.idsOf("c")
			p.kill()
			h.awaitPorts(nil, []int{at})

			p, _ = h.start(port)
			h.awaitHeartbeats(2)
			h.awaitPorts([]int{at}, nil)
			if got := h.node.idsOf("c"); !slices.Equal(got, ids) {
				t.Errorf("after a restart it is %v, was %v", got, ids)
			}
			h.terminate(p)
			h.awaitPorts(nil, nil)
		})
	}
}

func TestNodeJSCollectorsShareAHostWithoutPorts(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	h := newLegacyHost(t, startLegacyNetwork(t, 7400), "c")
	_, stays := h.start("undefined")
	killed, killedAt := h.start("undefined")
	leaving, leavingAt := h.start("undefined")
	h.awaitHeartbeats(12)
	h.awaitPorts([]int{stays, killedAt, leavingAt}, nil)
	h.terminate(leaving)
	h.awaitPorts([]int{stays, killedAt}, nil)
	killed.kill()
	h.awaitPorts([]int{stays}, []int{killedAt})
	h.start("undefined")
	h.awaitPorts([]int{stays, killedAt}, nil)
}

// The Node.js collector exits when a heartbeat is rejected.
func TestNodeJSCollectorSurvivesQuorumLoss(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes := []*node{w.member("n1"), w.member("n2"), w.member("n3")}
	bootstrapTogether(nodes...)
	startAll(nodes...)
	h := newLegacyHost(t, nodes[0], "c")
	p, at := h.start(fmt.Sprint(freePort(t)))
	h.awaitPorts([]int{at}, nil)
	nodes[1].kill()
	nodes[2].kill()
	want := h.responses.Load() + 3
	nodetest.Within(t, waitLimit, "heartbeats without a quorum", func() (bool, string) { return h.responses.Load() >= want || !p.running(), "" })
	if !p.running() || strings.Contains(p.output(), "Error") {
		t.Errorf("the collector exited:\n%s", p.output())
	}
}

// terminateAfterHeartbeat is JavaScript for a collector's configuration. On SIGHUP, it waits for the response
// to the next heartbeat and then runs the program's handler for SIGTERM. The program forgets its id while
// a heartbeat is in flight, and needs the id to remove itself.
const terminateAfterHeartbeat = `hook: process.on('SIGHUP', () => {
	const config = module.exports, before = config.runtime;
	const check = () => config.runtime !== before && config.runtime.id ? process.emit('SIGTERM') : setTimeout(check, 5);
	check();
})`

// terminate makes a collector remove itself and exit.
func (h *legacyHost) terminate(p *process) {
	h.t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		h.t.Fatal(err)
	}
	p.awaitEnd(waitLimit)
}
