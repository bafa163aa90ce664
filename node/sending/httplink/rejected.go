package httplink

import (
	"context"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Send implements link.Link. After the collector has rejected this node's token, Send asks with a probe
// first. A small file travels with its request, so every retry would otherwise cost up to 64 KiB for as
// long as the token is rejected.
func (l *relayLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	if l.tokenRejected.Load() {
		if err := l.Probe(ctx); isTokenRejection(err) {
			refused := *link.ErrorOf(err)
			refused.Outcome = link.Refused
			return slices.Repeat([]spool.Result{{Err: &refused}}, len(offers))
		}
	}
	results := l.send(ctx, offers)
	l.reviseNodeRejection(results)
	l.tokenRejected.Store(len(results) > 0 && isTokenRejection(results[0].Err))
	return results
}

// isTokenRejection reports whether the token is invalid or lacks the scope. A probe needs the same scope as a file.
func isTokenRejection(err error) bool {
	if err == nil {
		return false
	}
	code := link.ErrorOf(err).Code
	return code == link.CodeNoToken || code == link.CodeForbidden
}
