package transfer

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// A collector that has taken over an address must reject the files for the previous collector.
// Otherwise the sender would record them as delivered to the wrong collector, or they would leave
// the network.
func TestOnlyTheIntendedCollectorAcceptsAFile(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		own, network, collector string
		code                    string // "" if the file is accepted
	}{
		"intended collector":       {"net", "net", "c1", ""},
		"another collector":        {"net", "net", "c2", "wrong-collector"},
		"former id":                {"net", "net", "c0", ""},
		"another network":          {"net", "net2", "c1", "wrong-collector"},
		"sender without ids":       {"net", "", "", ""},
		"a node without a network": {"", "net", "c1", "unavailable"},
	}
	for name, c := range cases {
		simnet.Run(t, name, func(t *testing.T) {
			in := newFakeInbox(t)
			srv := serveCollector(t, in, func(col *Collector) { col.cfg.Network, col.cfg.Former = func() string { return c.own }, "c0" })
			to, s := link.Endpoint{Address: srv.addr, Network: c.network, Collector: c.collector}, newTestClient(t)
			check := func(err error) {
				t.Helper()
				if c.code != "" {
					wantLinkError(t, err, link.Refused, c.code)
				} else if err != nil {
					t.Error(err)
				}
			}
			small, large, again := offerOf("a", bytesOf(10)), offerOf("b", bytesOf(1<<20)), offerOf("c", bytesOf(1<<20))
			small.Key, large.Key, again.Key, again.Resume = "1", "2", "3", true
			for _, o := range []link.Offer{small, large, again} {
				_, err := s.Put(t.Context(), to, o)
				check(err)
			}
			small.Key, large.Key = "4", "5"
			results, err := s.PutBatch(t.Context(), to, []link.Offer{small, large})
			if c.code != "" {
				check(err)
			}
			for _, r := range results {
				check(r.Err)
			}
			in.mu.Lock()
			defer in.mu.Unlock()
			if n := len(in.stagings); (n > 0) != (c.code == "") {
				t.Errorf("%d files were staged", n)
			}
		})
	}
}

func TestMalformedRelayToIsRejected(t *testing.T) {
	t.Parallel()
	for _, s := range []string{"net", "net/", "/c", "net/a/b", "net/ä", " /c"} {
		if _, _, err := parseTo(s); err == nil {
			t.Errorf("%q was accepted", s)
		}
	}
	network, collector, err := parseTo("5b7e/c1")
	if network != "5b7e" || collector != "c1" || err != nil {
		t.Error(network, collector, err)
	}
}
