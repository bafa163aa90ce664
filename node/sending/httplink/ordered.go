package httplink

import (
	"context"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// sendInOrder is Send for offers with InOrder set. They share a request only if the collector has
// confirmed that it ends a batch at the first failure. An older collector would publish the files
// after a failed one, so it gets one file at a time.
func (l *relayLink) sendInOrder(ctx context.Context, offers []link.Offer) []spool.Result {
	defer l.learnOrderSupport()
	caps := l.Capabilities()
	unsupported := func(o link.Offer) bool { return checkName(caps, o) != nil }
	if len(offers) > 1 && caps.Batches && l.client.KeepsOrder(l.to) && !slices.ContainsFunc(offers, unsupported) {
		return l.putBatch(ctx, offers)
	}
	return sendEach(ctx, offers, l.sendOne)
}

// learnOrderSupport withdraws Capabilities.Batches unless the collector keeps the order of a batch.
func (l *relayLink) learnOrderSupport() {
	keepsOrder := l.client.KeepsOrder(l.to)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.caps.Batches = l.caps.Batches && keepsOrder
}
