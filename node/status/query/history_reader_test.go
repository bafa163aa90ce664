package query

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/node/history"
)

// The members may list a site under another name than its own, and they replace the id with that name.
func TestSiteThatSendsToItselfIsListedByItsID(t *testing.T) {
	e := history.Event{Kind: history.Received, Verified: true, Peer: "id-s0", Token: "1"}
	if d := (HistoryReader{Name: "shop", NodeID: "id-s0"}).deliveryOf(e, map[string]string{"id-s0": "shop"}); d.Sender != "id-s0" {
		t.Errorf("got the sender %q", d.Sender)
	}
}
