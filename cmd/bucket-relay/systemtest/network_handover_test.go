package systemtest

import (
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// streamFiles drops a file into an outbox at a steady pace. The returned function ends the stream
// and checks that each inbox gets every file once.
func streamFiles(t *testing.T, out *outbox, pace time.Duration) (check func(ins ...*inbox)) {
	s, done := newSamples(24), make(chan struct{})
	p := newProducer(t, out.dir, s)
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(pace)
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
				p.dropOf(1, 100)
			}
		}
	})
	stop := sync.OnceFunc(func() { close(done); wg.Wait() })
	t.Cleanup(stop)
	return func(ins ...*inbox) {
		t.Helper()
		stop()
		for _, in := range ins {
			r := readInbox(t, in.dir, takeAll)
			r.await(waitLimit, s.made())
			r.check(s.made())
		}
		out.awaitEmpty(waitLimit)
	}
}

// A client node with a token cannot prove its old identity after a wipe. Its registration is
// rejected until the operator runs `collectors rm`, which hands the collector to the waiting node
// instead of deleting it.
func TestWipedClientWithATokenMissesNoFile(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	key := w.networkKey("key")
	out, near, in := w.outbox("out", "c"), w.netInbox("near", "c"), w.netInbox("far", "c")
	home := w.member("home", out, near)
	withKey(key, home)
	home.startReady()
	token := filepath.Join(w.dir, "token")
	_, text := home.newToken("--collect", "c")
	w.writeFile(token, text)
	far := w.closedClient("far", token, []*node{home}, in)
	far.startReady()
	home.awaitListed("near", "far")
	far.kill()
	far.wipe()
	check := streamFiles(t, out, 10*time.Millisecond)
	far.start()
	nodetest.Within(t, waitLimit, "the registration to be rejected", func() (bool, string) {
		st := far.status()
		return st.Status == "stuck" && strings.Contains(st.Remedy, "collectors rm far"), st.Reason + st.Remedy
	})
	successor := far.status().NodeID
	far.kill() // so that it cannot hide a deletion by registering the collector again
	home.mustChange("collectors", "rm", "far")
	if text, err := home.cli("clusters", "--json"); err != nil || !strings.Contains(text, successor) {
		t.Fatalf("the collector was not handed to %s: %v\n%s", successor, err, text)
	}
	far.startReady()
	check(near, in)
}
