package transfer

import (
	"net/http"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The header Relay-Sender reaches an inbox only through NameSender, which also gets the credentials.
func TestStatedNameDoesNotReplaceTheAuthenticatedSender(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in, site := newFakeInbox(t), spool.Sender{Proof: spool.ProofToken, Token: "5f", Name: "shop-3"}
		s := serveCollector(t, in, func(c *Collector) {
			c.cfg.Identify = func(*http.Request) spool.Sender { return site }
			c.cfg.NameSender = func(from spool.Sender, statedName, _ string) string {
				if statedName != "shop-4" {
					t.Errorf("the stated name is %q", statedName)
				}
				return from.Name
			}
		})
		b := batchOf(parts(2)...)
		s.do("PUT", "/single", strings.NewReader("x"), headerSender, "shop-4")
		s.do("POST", "/", b.body(), "Content-Type", b.contentType(), headerSender, "shop-4")

		in.mu.Lock()
		defer in.mu.Unlock()
		if len(in.arrivals) != 3 {
			t.Fatalf("%d of 3 files arrived", len(in.arrivals))
		}
		for _, a := range in.arrivals {
			if a.From != site.Name || a.Sender != site {
				t.Errorf("%s is from %q with the credentials %+v", a.Name, a.From, a.Sender)
			}
		}
	})
}
