package httplink

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// identityTTL is how long a collector's list of supported names is cached. A reload
// can change it.
const identityTTL = 10 * time.Second

// relayLink speaks the protocol of bucket-relay and learns the collector's capabilities from the
// responses. While the collector is known to be bucket-relay for Node.js, it delegates to a
// legacyLink. It learns in that state too, because the software at an address may be replaced.
type relayLink struct {
	client *transfer.Client
	to     link.Endpoint

	probeFirst atomic.Bool // the last response to files was a rejection that a probe gets too

	mu            sync.Mutex // guards the fields below
	caps          link.Capabilities
	identifiedAt  time.Time // when the name fields of caps were fetched; zero if they are stale
	batchRejected bool      // the collector, or a proxy in front of it, has rejected a batch
	nodeRejection nodeRejection
}

// Capabilities implements link.Link.
func (l *relayLink) Capabilities() link.Capabilities {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.caps
}

// Path implements link.Link.
func (l *relayLink) Path() link.Path { return link.Path(l.client.Measured(l.to)) }

// send chooses the requests for the offers.
func (l *relayLink) send(ctx context.Context, offers []link.Offer) []spool.Result {
	if len(offers) > 0 && offers[0].InOrder {
		return l.sendInOrder(ctx, offers)
	}
	if len(offers) > 1 && l.Capabilities().Batches {
		return l.sendBatch(ctx, offers)
	}
	return sendEach(ctx, offers, l.sendOne)
}

// Probe implements link.Link.
func (l *relayLink) Probe(ctx context.Context) error {
	nodeless := l.to.Collector == "" && (l.to.Node == "" || l.to.Node == link.NoNode)
	caps := l.Capabilities()
	mayBeLegacy := !caps.Known && nodeless
	if caps.Legacy || mayBeLegacy {
		return l.legacy().Probe(ctx)
	}
	return l.client.Ping(ctx, l.to)
}

// Settle implements link.Link.
func (l *relayLink) Settle(ctx context.Context, outbox spool.SpoolID, marks []spool.Watermark) error {
	if !l.Capabilities().Receipts() {
		return nil
	}
	return l.client.Settle(ctx, l.to, outbox, marks)
}

func (l *relayLink) legacy() legacyLink { return legacyLink{l.client, l.to} }

// sendOne sends a file in its own request. A collector of unknown kind gets the request of
// bucket-relay, which the Node.js collector accepts too, and its response reveals the kind.
func (l *relayLink) sendOne(ctx context.Context, o link.Offer) (r spool.Result) {
	caps := l.Capabilities()
	switch mayBeLegacy := l.to.Collector == "" || caps.Legacy; {
	case mayBeLegacy && transfer.EscapingDiffers(o.Name):
		caps, r.Err = l.identify(ctx) // not cached: the wrong protocol would change the file's name
	case needsSupport(o, mayBeLegacy):
		caps, r.Err = l.identifyCached(ctx)
	}
	switch {
	case r.Err != nil:
	case caps.Legacy:
		r = l.legacy().sendOne(ctx, o)
	default:
		r.Err = checkName(caps, o)
		if r.Err == nil {
			r.Receipt, r.Err = l.client.Put(ctx, l.to, o)
		}
	}
	if r.Err == nil {
		l.recordReceipt(r.Receipt)
	}
	return r
}

// sendBatch sends the files whose names the collector supports in one request.
func (l *relayLink) sendBatch(ctx context.Context, offers []link.Offer) []spool.Result {
	var caps link.Capabilities // at first, assume a collector that has announced nothing
	unsupported := func(o link.Offer) bool { return checkName(caps, o) != nil }
	if !slices.ContainsFunc(offers, unsupported) {
		return l.putBatch(ctx, offers)
	}
	caps, err := l.identifyCached(ctx)
	switch {
	case caps.Legacy:
		return sendEach(ctx, offers, l.sendOne)
	case !slices.ContainsFunc(offers, unsupported):
		return l.putBatch(ctx, offers)
	}
	results := make([]spool.Result, len(offers))
	var supported []link.Offer
	for i, o := range offers {
		if nameErr := checkName(caps, o); nameErr != nil {
			results[i].Err = cmp.Or(err, nameErr)
		} else {
			supported = append(supported, o)
		}
	}
	sent := l.putBatch(ctx, supported)
	for i := range results {
		if results[i].Err == nil {
			results[i] = sent[0]
			sent = sent[1:]
		}
	}
	return results
}

// putBatch sends the files in one request if they can form a batch, and individually otherwise.
func (l *relayLink) putBatch(ctx context.Context, offers []link.Offer) []spool.Result {
	if len(offers) == 0 {
		return nil
	}
	results, err := l.client.PutBatch(ctx, l.to, offers)
	switch {
	case errors.Is(err, transfer.ErrInvalidBatch):
		return sendEach(ctx, offers, l.sendOne)
	case err != nil && link.ErrorOf(err).Code == link.CodeNoBatch:
		// The files are not sent again here. The outcome may be Unknown, and a failure of the
		// second request would hide that from the caller.
		l.mu.Lock()
		defer l.mu.Unlock()
		l.caps = link.Capabilities{}
		l.identifiedAt = time.Time{}
		l.batchRejected = true
	}
	return results
}

// recordReceipt updates the capabilities after a collector has acknowledged a single file.
func (l *relayLink) recordReceipt(r spool.Receipt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.Legacy != l.caps.Legacy { // other software than assumed
		l.caps = link.Capabilities{}
		l.identifiedAt = time.Time{}
	}
	l.caps.Known = true
	l.caps.Legacy = r.Legacy
	l.caps.Batches = !r.Legacy && !l.batchRejected
}

// identifyCached is identify, unless the last response is younger than identityTTL.
func (l *relayLink) identifyCached(ctx context.Context) (link.Capabilities, error) {
	l.mu.Lock()
	caps := l.caps
	fresh := time.Since(l.identifiedAt) < identityTTL
	l.mu.Unlock()
	if fresh && caps.Accepts == l.client.LastAcceptance(l.to) { // a copied directory may have asked since
		return caps, nil
	}
	return l.identify(ctx)
}

// identify asks the collector for its kind and the names that it supports, and returns the updated
// capabilities. A response that is not from Node.js does not make the protocol known, because any
// HTTP server may have sent it.
func (l *relayLink) identify(ctx context.Context) (link.Capabilities, error) {
	id, err := l.client.Identify(ctx, l.to)
	if err != nil {
		return link.Capabilities{}, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if id.Legacy != l.caps.Legacy {
		l.caps = link.Capabilities{Known: id.Legacy, Legacy: id.Legacy}
	}
	l.caps.Accepts = id.Accepts
	l.identifiedAt = time.Now()
	return l.caps, nil
}

// sendEach sends the offers one after another. After a failure of the collector as a whole, the
// remaining files are not sent, and they get the same error with the outcome Refused. Any
// failure of an offer with InOrder ends the sending too.
func sendEach(ctx context.Context, offers []link.Offer, send func(context.Context, link.Offer) spool.Result) []spool.Result {
	results := make([]spool.Result, len(offers))
	var unsent error
	for i, o := range offers {
		if unsent != nil {
			results[i].Err = unsent
			continue
		}
		results[i] = send(ctx, o)
		if results[i].Err == nil {
			continue
		}
		if e := *link.ErrorOf(results[i].Err); !e.FileSpecific() && e.Code != link.CodeSource {
			e.Outcome = link.Refused
			unsent = &e
		} else if o.InOrder {
			unsent = link.ErrBehind
		}
	}
	return results
}

// sendInOrder is Send for offers with InOrder set. The collector ends their batch at the first failure.
func (l *relayLink) sendInOrder(ctx context.Context, offers []link.Offer) []spool.Result {
	caps := l.Capabilities()
	unsupported := func(o link.Offer) bool { return checkName(caps, o) != nil }
	if len(offers) > 1 && caps.Batches && !slices.ContainsFunc(offers, unsupported) {
		return l.putBatch(ctx, offers)
	}
	return sendEach(ctx, offers, l.sendOne)
}

// Send implements link.Link. After the collector has rejected this node's token or reported a pause, Send asks
// with a probe first. A small file travels with its request, so every retry would otherwise cost up to 64 KiB for as
// long as the rejection lasts.
func (l *relayLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	if l.probeFirst.Load() {
		if err := l.Probe(ctx); rejectsProbes(err) {
			refused := *link.ErrorOf(err)
			refused.Outcome = link.Refused
			return slices.Repeat([]spool.Result{{Err: &refused}}, len(offers))
		}
	}
	results := l.send(ctx, offers)
	l.reviseNodeRejection(results)
	l.probeFirst.Store(len(results) > 0 && rejectsProbes(results[0].Err))
	return results
}

// rejectsProbes reports whether a probe gets the same error as a file: the token is invalid or lacks the scope, or the
// inbox is paused.
func rejectsProbes(err error) bool {
	if err == nil {
		return false
	}
	code := link.ErrorOf(err).Code
	return code == link.CodeNoToken || code == link.CodeForbidden || code == link.CodePaused
}
