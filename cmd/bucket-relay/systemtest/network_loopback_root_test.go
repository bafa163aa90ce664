//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestLoopbackCollectorInANetworkOfSeveralHostsIsStuck(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.netInbox("c1", "c")
	sender, owner := w.member("n1", out), w.member("n2", in)
	h := newHosts(t, 2)
	h.place(sender, 0)
	h.place(owner, 1)
	bootstrapTogether(sender, owner)
	config := owner.writeConfig()
	text, err := os.ReadFile(config)
	if err != nil {
		t.Fatal(err)
	}
	w.writeFile(config, strings.Replace(string(text), "address: "+h.ip(1), "address: 127.0.0.1", 1))
	owner.process = startProcess(t, config+".log", "ip", nil, "netns", "exec", h.names[1], relayBinary(t), "start", "--config", config)
	sender.startReady()
	sender.awaitCollector("c1")
	s := newSamples(82)
	newProducer(t, out.dir, s).drop(3)
	for n, remedy := range map[*node]string{sender: "on node n2, set the `address` of inbox c on n2", owner: "on this node, set the `address` of inbox c on n2"} {
		nodetest.Within(t, waitLimit, n.name+" to be stuck", func() (bool, string) {
			st := n.status()
			return st.Status == "stuck" && strings.Contains(st.Remedy, remedy), fmt.Sprintf("%+v", st)
		})
	}
	if _, queues := sender.httpGet("/v1/queues"); !strings.Contains(queues, "loopback address") {
		t.Errorf("queues: %s", queues)
	}

	owner.stop()
	owner.startReady()
	readInbox(t, in.dir, takeAll).await(waitLimit, s.made())
	for _, n := range []*node{sender, owner} {
		nodetest.Within(t, waitLimit, n.name+" to be ok", func() (bool, string) { st := n.status(); return st.Status == "ok", fmt.Sprintf("%+v", st) })
	}
}
