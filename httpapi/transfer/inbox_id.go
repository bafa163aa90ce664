package transfer

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// headerInbox is in the response to methodWho of an inbox that replaces files. Its value changes with the inbox's ledger, and
// is inboxNotOpen while there is none.
const (
	headerInbox  = "Relay-Inbox"
	inboxNotOpen = "-"
)

// InboxState is what the sender of a copied directory needs to know about an inbox.
type InboxState struct {
	Accepts  spool.Acceptance
	Replaces bool
	ID       string // empty unless Replaces is set, and for version 0.6.0 or earlier
}

// WithInboxID makes the collector of an inbox that replaces files state its id. ledger returns nil until the inbox is open.
func WithInboxID(collector http.Handler, ledger func() *spool.SpoolID) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == methodWho {
			w.Header().Set(headerInbox, inboxID(ledger()))
		}
		collector.ServeHTTP(w, r)
	})
}

// inboxID is a hash, because a client without credentials gets the header too.
func inboxID(ledger *spool.SpoolID) string {
	if ledger == nil {
		return inboxNotOpen
	}
	sum := sha256.Sum256([]byte(ledger.String()))
	return hex.EncodeToString(sum[:8])
}

// InboxState asks a collector about its inbox, and compares tallies. The request is safe for every kind of collector.
func (c *Client) InboxState(ctx context.Context, to link.Endpoint) (InboxState, error) {
	c.peers.get(to.Address).replaces.Store(false)
	req := c.newRequest(methodWho, to, "")
	c.setTallyHeader(req, to)
	resp, body, err := fetch(ctx, c.oneShot, req, to, firstByteTimeout)
	if err != nil {
		return InboxState{}, err
	}
	if isNodeRejection(resp, body) {
		return InboxState{Accepts: spool.AcceptsFiles}, nil
	}
	if resp.StatusCode != http.StatusMethodNotAllowed {
		return InboxState{}, errorFromProblem(readProblem(resp, body), false)
	}
	id := resp.Header.Get(headerInbox)
	if id != "" && fsm.CheckIdent(id) != nil {
		return InboxState{}, errors.New("its inbox is not open")
	}
	c.recordTally(resp, to)
	if usesPositions(resp) { // the inbox may have begun to replace files since the last delivery
		c.peers.get(to.Address).ignoresPositions.Store(false)
	}
	return InboxState{Accepts: c.recordAcceptance(resp, to), Replaces: resp.Header.Get(headerPatches) == formatBool(true), ID: id}, nil
}

// HasShownReplace reports whether a delivery since the last call of InboxState has shown that the inbox replaces
// files. It performs no I/O.
func (c *Client) HasShownReplace(to link.Endpoint) bool {
	return c.peers.get(to.Address).replaces.Load()
}
