package httplink

import (
	"context"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// legacyLink speaks the protocol of bucket-relay for Node.js. That collector stores every request as
// a file, uses the request target verbatim as the name, and responds "success" without a receipt.
type legacyLink struct {
	client *transfer.Client
	to     link.Endpoint
}

// Capabilities implements link.Link.
func (legacyLink) Capabilities() link.Capabilities {
	return link.Capabilities{Known: true, Legacy: true}
}

// Path implements link.Link.
func (l legacyLink) Path() link.Path { return link.Path(l.client.Measured(l.to)) }

// Send implements link.Link with one PUT per file.
func (l legacyLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	return sendEach(ctx, offers, l.sendOne)
}

// Probe implements link.Link. It only opens a connection, because a request would create a file.
func (l legacyLink) Probe(ctx context.Context) error { return l.client.Connect(ctx, l.to) }

// Settle implements link.Link. It does nothing, because the collector has no ledger.
func (legacyLink) Settle(context.Context, spool.SpoolID, []spool.Watermark) error { return nil }

// Ask implements link.Link. It sends no request, because the collector has no ledger.
func (legacyLink) Ask(context.Context, string, []string) ([]spool.Processing, error) {
	return nil, transfer.ErrLegacyNotAcknowledged
}

// Follow implements link.Link. It sends no request either.
func (legacyLink) Follow(context.Context, string, spool.Follow) (spool.WorkerReport, error) {
	return spool.WorkerReport{}, transfer.ErrLegacyNotAcknowledged
}

// Act implements link.Link. It sends no request either.
func (legacyLink) Act(context.Context, string, spool.WorkerAction, []string) ([]spool.Job, error) {
	return nil, transfer.ErrLegacyNotAcknowledged
}

func (l legacyLink) sendOne(ctx context.Context, o link.Offer) (r spool.Result) {
	r.Err = checkName(l.Capabilities(), o)
	if r.Err == nil {
		r.Receipt, r.Err = l.client.PutLegacy(ctx, l.to, o)
	}
	return r
}
