package node

import (
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

var _ httpapi.Node = (*Node)(nil) // each method calls the part that does the work

// Status implements httpapi.Reporter.
func (n *Node) Status() httpapi.Status { return n.reporter.Status() }

// Spools implements httpapi.Reporter.
func (n *Node) Spools() httpapi.Spools { return n.reporter.Spools() }

// Blocked implements httpapi.Reporter.
func (n *Node) Blocked() string { return n.reporter.Blocked() }

// Clusters implements httpapi.Reporter.
func (n *Node) Clusters(ctx context.Context, index uint64, wait time.Duration) (httpapi.Clusters, error) {
	return n.network.Clusters(ctx, index, wait)
}

// NetworkNumbers implements httpapi.Reporter.
func (n *Node) NetworkNumbers() (httpapi.NetworkNumbers, bool) { return n.network.NetworkNumbers() }

// Queues implements httpapi.Queues.
func (n *Node) Queues(context.Context) (httpapi.QueueList, error) { return n.reporter.Queues(), nil }

// MoveQueue implements httpapi.Queues.
func (n *Node) MoveQueue(ctx context.Context, c httpapi.QueueChange) (httpapi.QueueChanged, error) {
	return spoolResult(n.outboxes.MoveQueue(ctx, c))
}

// SkipInQueue implements httpapi.Queues.
func (n *Node) SkipInQueue(ctx context.Context, s httpapi.QueueSkip) (httpapi.QueueSkipped, error) {
	return spoolResult(n.outboxes.SkipInQueue(ctx, s))
}

// DropQueue implements httpapi.Queues.
func (n *Node) DropQueue(ctx context.Context, c httpapi.QueueChange) (httpapi.QueueChanged, error) {
	return spoolResult(n.outboxes.DropQueue(ctx, c))
}

// Pause implements httpapi.Pauses.
func (n *Node) Pause(ctx context.Context, p httpapi.Pause) error { return n.outboxes.Pause(ctx, p) }

// Resume implements httpapi.Pauses.
func (n *Node) Resume(ctx context.Context, kind, name string) error {
	return n.outboxes.Resume(ctx, kind, name)
}

// ListDead implements httpapi.DeadLetters.
func (n *Node) ListDead(ctx context.Context, f httpapi.DeadFilter, after string, limit int) (httpapi.DeadList, error) {
	return spoolResult(n.dead.List(ctx, f, after, limit))
}

// RetryDeadAll implements httpapi.DeadLetters.
func (n *Node) RetryDeadAll(ctx context.Context, f httpapi.DeadFilter) (httpapi.DeadChanged, error) {
	return spoolResult(n.dead.Retry(ctx, f))
}

// RemoveDeadAll implements httpapi.DeadLetters.
func (n *Node) RemoveDeadAll(ctx context.Context, f httpapi.DeadFilter) (httpapi.DeadChanged, error) {
	return spoolResult(n.dead.Remove(ctx, f))
}

// spoolResult makes the admin API show every error of an operation on an outbox or inbox.
func spoolResult[T any](result T, err error) (T, error) { return result, httpapi.OrUnavailable(err) }
