package systemtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Addresses are reused: a container may get the address of a removed container, and every network
// assigns the same ports. Files must wait for their own collector, even if another one responds at
// its address.
func TestAnotherNetworkAtTheSameAddressGetsNoFiles(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.netInbox("c1", "c")
	up, down := w.member("up", out), w.member("down", in)
	bootstrapTogether(up, down)
	startAll(up, down)
	was := up.awaitCollector("c1")
	mustRelay(t, out, []*inbox{in}, 5)
	down.kill()

	other := newWorld(t)
	wrong := other.netInbox("c1", "c")
	outsider := other.member("guest", wrong)
	outsider.net.ip = down.net.ip
	outsider.startReady()
	if is := outsider.awaitCollector("c1"); is.Port != was.Port || is.Address != was.Address {
		t.Fatalf("the other collector is at %s:%d, want %s:%d", is.Address, is.Port, was.Address, was.Port)
	}
	samples := newSamples(77)
	newProducer(t, out.dir, samples).drop(20)
	nodetest.Within(t, waitLimit, "the other collector to reject the files", func() (bool, string) {
		target := targetOf(up, "c1")
		return strings.Contains(target.Reason, "wrong-collector"), fmt.Sprintf("%+v", target)
	})
	outsider.stop()
	if names := inboxNames(t, wrong); len(names) > 0 {
		t.Errorf("files went to another network: %q", names)
	}

	down.startReady()
	r := readInbox(t, in.dir, nil)
	r.await(waitLimit, samples.made())
	r.check(samples.made())
}
