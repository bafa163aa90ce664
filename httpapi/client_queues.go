package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// QueuesAt returns a client whose requests about queues are forwarded to the named node, such as a site. It
// shares the connections of c. With an empty name, nothing is forwarded.
func (c *Client) QueuesAt(node string) *Client {
	at := *c
	at.queuesNode = node
	return &at
}

func (c *Client) queuesPath(action string) string { return pathAt("/v1/queues"+action, c.queuesNode) }

// Queues returns the queues of all outboxes of the node.
func (c *Client) Queues(ctx context.Context) (QueueList, error) {
	return get[QueueList](ctx, c, c.queuesPath(""))
}

// SelectQueues returns the queues that a name selects in an outbox. See [Catalog.SelectQueues] and [QueueList.Selected].
func (c *Client) SelectQueues(ctx context.Context, name, outbox string) (QueueList, error) {
	q := url.Values{"queue": {name}, "spool": {outbox}}
	return get[QueueList](ctx, c, c.queuesPath("?"+q.Encode()))
}

// MoveQueue moves the files of a queue to another queue, or has the routing rules applied to them
// again. It returns ErrNotFound if there is no such queue.
func (c *Client) MoveQueue(ctx context.Context, change QueueChange) (QueueChanged, error) {
	return post[QueueChanged](ctx, c, c.queuesPath("/move"), change)
}

// DropQueue permanently deletes the files of a queue. It returns ErrNotFound if there is no such
// queue.
func (c *Client) DropQueue(ctx context.Context, change QueueChange) (QueueChanged, error) {
	return post[QueueChanged](ctx, c, c.queuesPath("/drop"), change)
}

// SkipInQueue makes the first file of an ordered queue a dead letter. It returns ErrNotFound if there
// is no such queue, and ErrConflict if the queue is not ordered or has another file in front.
func (c *Client) SkipInQueue(ctx context.Context, skip QueueSkip) (QueueSkipped, error) {
	return post[QueueSkipped](ctx, c, c.queuesPath("/skip"), skip)
}

// Pause is like PauseAll, but returns only the first pause.
func (c *Client) Pause(ctx context.Context, change PauseChange) (Pause, error) {
	out, err := c.PauseAll(ctx, change)
	return out.Pause, err
}

// PauseAll pauses everything that a name selects, and returns the pauses with their end times. It returns
// ErrNotFound if nothing has that name.
func (c *Client) PauseAll(ctx context.Context, change PauseChange) (Paused, error) {
	var out Paused
	err := c.call(ctx, http.MethodPost, pathAt("/v1/pause", c.node), change, &out, 0)
	return out, err
}

// Resume ends the pauses that a name selects. It returns ErrNotFound if there is none.
func (c *Client) Resume(ctx context.Context, kind, name string) error {
	return c.change(ctx, http.MethodPost, pathAt("/v1/resume", c.node), PauseChange{Kind: kind, Name: name})
}

// Wait returns when the files that some directories have now are delivered or left out, or when one has failed. It calls
// progress about once a second. After an error it returns the last state that it received.
func (c *Client) Wait(ctx context.Context, w Wait, progress func(Waited)) (Waited, error) {
	return postAndFollow(ctx, c, "/v1/wait", w, 0, func(state Waited) bool { return state.Done }, progress)
}

// Jobs asks the workers of a node for its running jobs, and waits for each at most timeout. node is "" for the client's
// own node.
func (c *Client) Jobs(ctx context.Context, node string, timeout time.Duration) (JobList, error) {
	return get[JobList](ctx, c, pathAt("/v1/jobs?timeout="+timeout.String(), node))
}

// Withdraw cancels jobs, as `queue drop --cancel` does.
func (c *Client) Withdraw(ctx context.Context, w Withdrawal) (Withdrawn, error) {
	return post[Withdrawn](ctx, c, c.queuesPath("/withdraw"), w)
}

// Resend sends archived files again, or counts them. It calls progress, unless that is nil, with each
// intermediate state. After an error it returns the last state that it received.
func (c *Client) Resend(ctx context.Context, r Resend, progress func(Resent)) (state Resent, err error) {
	r.Progress = progress != nil
	if !r.Progress {
		return post[Resent](ctx, c, pathAt("/v1/resend", c.node), r)
	}
	return postAndFollow(ctx, c, pathAt("/v1/resend", c.node), r, bulkTimeout, func(state Resent) bool { return state.Done }, progress)
}
