package transfer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file holds the requests that carry no file.

// methodWho is a nonstandard method that identifies a collector. A Go collector responds with a
// problem document, as for any unknown method. The Node.js runtime rejects the request before it
// reaches the Node.js collector, which stores every other request as a file.
const methodWho = "RELAY-WHO"

// Identity is what a collector reveals about itself without receiving a file.
type Identity struct {
	Legacy  bool // it is bucket-relay for Node.js
	Accepts spool.Acceptance
}

// Identify asks a collector what it is. The request is safe for every kind of collector.
func (c *Client) Identify(ctx context.Context, to link.Endpoint) (Identity, error) {
	resp, body, err := fetch(ctx, c.oneShot, c.newRequest(methodWho, to, ""), to, firstByteTimeout)
	if err != nil {
		return Identity{}, err
	}
	return Identity{Legacy: isNodeRejection(resp, body), Accepts: c.recordAcceptance(resp, to)}, nil
}

// isNodeRejection reports whether a response is the one that the Node.js runtime gives to an unknown method.
func isNodeRejection(resp *http.Response, body []byte) bool {
	return resp.StatusCode == http.StatusBadRequest && resp.Header.Get("Content-Type") == "" && len(body) == 0
}

// mayBeLegacy reports whether the table allows for bucket-relay for Node.js at an endpoint.
func mayBeLegacy(to link.Endpoint) bool {
	return to.Collector == "" && (to.Node == "" || to.Node == link.NoNode)
}

// Ping checks that the intended collector responds. It must not be called for a collector that may
// be bucket-relay for Node.js, which would store the request as a file. The connection is kept for
// the files that follow.
func (c *Client) Ping(ctx context.Context, to link.Endpoint) error {
	resp, body, err := fetch(ctx, c.pooled, c.newRequest(http.MethodGet, to, ""), to, pingTimeout)
	if err == nil && resp.StatusCode >= 400 {
		return errorFromProblem(readProblem(resp, body), false)
	}
	return err
}

// Connect checks that the collector's address accepts connections. It sends no request, so it is
// safe for every kind of collector.
func (c *Client) Connect(ctx context.Context, to link.Endpoint) error {
	conn, err := c.access.Route.Dial(ctx, dial.Dialer{From: c.access.From, Timeout: dialTimeout}, to.Address)
	if err != nil {
		return unreachable(ctx, to, err)
	}
	_ = conn.Close() // nothing was written
	return nil
}

// Settle sends the watermarks of an outbox to a collector without a file, so that the collector can
// drop the ledger rows below them. It must not be called for a legacy collector, which stores any
// request as a file.
//
// The request is a HEAD for the id at the last watermark, which collectors of every release
// understand. The response is irrelevant. An error is a *link.Error and means that no response
// arrived.
func (c *Client) Settle(ctx context.Context, to link.Endpoint, outbox spool.SpoolID, marks []spool.Watermark) error {
	if len(marks) == 0 {
		return nil
	}
	req := c.newRequest(http.MethodHead, to, "settled")
	last := marks[len(marks)-1]
	req.Header.Set(headerKey, formatKey(spool.ID{Spool: outbox, Epoch: last.Epoch, Seq: last.Seq}.String()))
	req.Header.Set(headerSettled, formatWatermarks(marks))
	limited, cancel := dial.WithResponseTimeout(ctx, firstByteTimeout)
	defer cancel()
	resp, err := roundTrip(c.pooled, req.WithContext(limited))
	if err != nil {
		return unreachable(ctx, to, err)
	}
	_ = resp.Body.Close() // the response to a HEAD has no body
	return nil
}

// fetch sends a request and reads at most maxResponseBytes of the response.
func fetch(
	ctx context.Context, via *http.Transport, req *http.Request, to link.Endpoint, timeout time.Duration,
) (*http.Response, []byte, error) {
	return fetchUpTo(ctx, via, req, to, timeout, maxResponseBytes)
}

// fetchUpTo is like fetch with another limit.
func fetchUpTo(
	ctx context.Context, via *http.Transport, req *http.Request, to link.Endpoint, timeout time.Duration, limit int64,
) (*http.Response, []byte, error) {
	limited, cancel := dial.WithResponseTimeout(ctx, timeout)
	defer cancel()
	var body []byte
	resp, err := roundTrip(via, req.WithContext(limited))
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(resp.Body, limit))
		_ = resp.Body.Close()
	}
	if err == nil {
		return resp, body, nil
	}
	e := unreachable(ctx, to, err)
	if e.Code == link.CodeUnreachable && limited.Err() != nil {
		e.Detail = fmt.Sprintf("no response for %v", timeout)
	}
	return nil, nil, e
}

// unreachable returns the error for a request without a file that got no response.
func unreachable(ctx context.Context, to link.Endpoint, err error) *link.Error {
	e := &link.Error{
		Outcome: link.Refused,
		Code:    cmp.Or(accessErrorCode(err), link.CodeUnreachable),
		Detail:  dial.Cause(err),
		Address: to.Address,
		Cost:    costOf(err),
		Err:     err,
	}
	if ctx.Err() != nil {
		e.Code = link.CodeCanceled
	}
	return e
}

// headerInbox is in the response to methodWho of an inbox that replaces files. Its value changes with the inbox's ledger, and
// is inboxNotOpen while there is none.
const (
	headerInbox  = "Relay-Inbox"
	inboxNotOpen = "-"
)

// InboxState is what the sender of a copied directory needs to know about an inbox.
type InboxState struct {
	Accepts  spool.Acceptance
	Updates  bool   // see CollectorConfig.Updates
	Replaces bool   // it has the option tree or replace
	ID       string // empty unless Replaces or Updates is set
}

// WithInboxID makes the collector of an inbox that replaces or updates files state its id. ledger returns nil until the inbox is open.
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
	return InboxState{
		Accepts:  c.recordAcceptance(resp, to),
		Updates:  resp.Header.Get(headerUpdates) == formatBool(true),
		Replaces: resp.Header.Get(headerPatches) == formatBool(true),
		ID:       id,
	}, nil
}

// HasShownReplace reports whether a delivery since the last call of InboxState has shown that the inbox replaces
// files. It performs no I/O.
func (c *Client) HasShownReplace(to link.Endpoint) bool {
	return c.peers.get(to.Address).replaces.Load()
}

// See "Trees" in the package comment.
const (
	headerTree       = "Relay-Tree"
	headerExecutable = "Relay-Executable"
)

// recordAcceptance returns what a response to methodWho announces.
func (c *Client) recordAcceptance(resp *http.Response, from link.Endpoint) spool.Acceptance {
	accepts := spool.AcceptsFiles
	if resp.Header.Get(headerTree) == formatBool(true) {
		accepts = spool.AcceptsTree
	} else if resp.Header.Get(headerSubdirectories) == formatBool(true) {
		accepts = spool.AcceptsSubdirectories
	}
	c.peers.get(from.Address).accepts.Store(uint32(accepts))
	return accepts
}

// LastAcceptance returns what a collector has announced to the last call of Identify or InboxState. It performs no I/O.
func (c *Client) LastAcceptance(to link.Endpoint) spool.Acceptance {
	return spool.Acceptance(c.peers.get(to.Address).accepts.Load())
}
