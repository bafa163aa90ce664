package httplink

import (
	"context"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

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
