package transfer

import (
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file lets this version work with the workers and senders of version 0.12.0.

const (
	pathInspect         spool.WorkerAction = "inspect"
	pathWithdraw        spool.WorkerAction = "withdraw"
	pathWithdrawRetries spool.WorkerAction = "withdraw-retries"
)

// formerOrders has the orders that such a sender states as paths.
var formerOrders = []spool.WorkerAction{spool.WorkerRemove, spool.WorkerKeep}

// formerPaths adds the requests that change nothing here. That sender would not verify its copy before it withdraws a file,
// so the file stays, as if its consumer had begun it.
var formerPaths = append([]spool.WorkerAction{pathInspect, pathWithdraw, pathWithdrawRetries}, formerOrders...)

// formerRecalls has the first of the two requests that such a worker needs for a recall.
var formerRecalls = map[spool.WorkerAction]spool.WorkerAction{
	spool.WorkerRecall:        pathWithdraw,
	spool.WorkerRecallRetries: pathWithdrawRetries,
}

// isDeclined reports whether a collector does not offer a request.
func isDeclined(err error) bool {
	return err != nil && link.ErrorOf(err).Code == link.CodeNotAcknowledged
}

// orderAtFormerWorker sends an order as a path. A recall has the files withdrawn, and then removed. If the second request is
// lost, the worker restores them.
func (c *Client) orderAtFormerWorker(ctx context.Context, to link.Endpoint, cluster string, f spool.Follow) (spool.WorkerReport, error) {
	send := func(path spool.WorkerAction, keys []string) (spool.WorkerReport, error) {
		return c.askWorker(ctx, c.newRequest(methodAsk, to, string(path)), to, cluster, keys, 0)
	}
	withdraw, isRecall := formerRecalls[f.Order]
	if !isRecall {
		return send(f.Order, f.Keys)
	}
	report, err := send(withdraw, f.Keys)
	var withdrawn []string
	for i, p := range report.States {
		if p.State.IsRecalled() {
			withdrawn = append(withdrawn, f.Keys[i])
		}
	}
	if len(withdrawn) == 0 {
		return report, err
	}
	_, err = send(spool.WorkerRemove, withdrawn)
	return report, err
}

// followFormerWorker asks for the load, and then for the states.
func (c *Client) followFormerWorker(ctx context.Context, to link.Endpoint, cluster string, f spool.Follow) (spool.WorkerReport, error) {
	report, err := c.awaitFormerLoad(ctx, to, cluster, f)
	if err != nil || len(f.Keys) == 0 {
		return report, err
	}
	report.States, err = c.Ask(ctx, to, cluster, f.Keys)
	return report, err
}

// awaitFormerLoad returns the load when it has changed, or after f.Hold. A worker of 0.12.0 holds a request for [spool.MaxHold] or
// not at all. The client must end a shorter hold itself, because the sender's orders wait behind an overdue request. Ending a
// hold closes the connection, so the client asks for no hold below a second.
func (c *Client) awaitFormerLoad(ctx context.Context, to link.Endpoint, cluster string, f spool.Follow) (spool.WorkerReport, error) {
	if f.Hold >= time.Second {
		holding, endHold := context.WithCancel(ctx)
		defer endHold()
		if f.Hold < spool.MaxHold {
			defer time.AfterFunc(f.Hold, endHold).Stop()
		}
		req := c.newRequest(methodAsk, to, string(pathInspect))
		req.Header.Set(headerAwait, f.Known.Fingerprint())
		report, err := c.askWorker(holding, req, to, cluster, nil, spool.MaxHold)
		if holding.Err() == nil {
			return report, err
		}
	}
	return c.askWorker(ctx, c.newRequest(methodAsk, to, string(pathInspect)), to, cluster, nil, 0)
}
