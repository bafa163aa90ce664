package httplink

import (
	"context"
	"errors"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
)

// nodeRejection says how a link interprets the response of the Node.js runtime to a query. That response
// comes from the Node.js collector or from a proxy, and only a receipt shows which.
//
//	notRejected ──query rejected──▶ fromCollector ──receipt with Retain──▶ fromProxy
//
// A receipt without Retain leads back to notRejected.
type nodeRejection uint8

const (
	notRejected nodeRejection = iota
	fromCollector
	fromProxy
)

// Ask implements link.Link. The request is safe for every kind of collector, and the software at the
// address may have changed since the last receipt. Ask therefore ignores the capabilities.
func (l *relayLink) Ask(ctx context.Context, cluster string, keys []string) ([]spool.Processing, error) {
	states, err := l.client.Ask(ctx, l.to, cluster, keys)
	if !errors.Is(err, transfer.ErrLegacyNotAcknowledged) {
		return states, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nodeRejection == fromProxy {
		return nil, transfer.QueryBlocked(http.StatusBadRequest)
	}
	l.nodeRejection = fromCollector
	return nil, err
}

// Follow implements link.Link.
func (l *relayLink) Follow(ctx context.Context, cluster string, f spool.Follow) (spool.WorkerReport, error) {
	return l.client.Follow(ctx, l.to, cluster, f)
}

// Act implements link.Link.
func (l *relayLink) Act(ctx context.Context, cluster string, action spool.WorkerAction, keys []string) ([]spool.Job, error) {
	return l.client.Act(ctx, l.to, cluster, action, keys)
}

// reviseNodeRejection updates l.nodeRejection after files were sent.
func (l *relayLink) reviseNodeRejection(results []spool.Result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range results {
		switch r := &results[i]; {
		case r.Err != nil:
		case !r.Receipt.Retain:
			l.nodeRejection = notRejected
		case l.nodeRejection == fromCollector:
			l.nodeRejection = fromProxy
		}
	}
}
