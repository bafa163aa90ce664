package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file holds both ends of the requests to a worker. doc.go shows their format.

const (
	headerWorker = "Relay-Worker"
	loadFormat   = "unread=%d, running=%d, finished=%d, stopped=%d, state=%s"
	// slotsFormat follows loadFormat unless both values are zero.
	slotsFormat = ", slots=%d, retrying=%d"
	// limitFormat follows, unless the worker has version 0.12.0 and no limit.
	limitFormat = ", limit=%d, receiving=%d"
	// cacheFormat follows if [spool.Load.IsCache].
	cacheFormat = ", tries=%d, asking=%d"
	// maxStated keeps the sums of the counts and seconds that workers state from overflowing.
	maxStated = 1 << 24
)

var orders = []spool.WorkerAction{spool.WorkerRecall, spool.WorkerRecallRetries, spool.WorkerRemove, spool.WorkerKeep}

// Worker is an inbox whose unread files their sender may recall. Its methods must be safe for concurrent use, and know files
// by their idempotency keys.
type Worker interface {
	// Load returns the load. ok is false if the inbox cannot count its files.
	Load() (load spool.Load, ok bool)
	// Inspect returns the load and the states of files. Unlike a query, it renews no lease.
	Inspect(keys []string) (spool.WorkerReport, error)
	// Act applies an action to files.
	Act(action spool.WorkerAction, keys []string) (spool.WorkerReport, error)
}

func formatLoad(l spool.Load) string {
	text := fmt.Sprintf(loadFormat, l.Unread, l.Running, l.Finished, l.StoppedFor/time.Second, l.State)
	if l.Slots != 0 || l.Retrying != 0 {
		text += fmt.Sprintf(slotsFormat, l.Slots, l.Retrying)
	}
	if l.Limit != 0 {
		text += fmt.Sprintf(limitFormat, l.Limit, l.Receiving)
	}
	if l.IsCache() {
		text += fmt.Sprintf(cacheFormat, l.Tries, l.Asking)
	}
	return text
}

// loadOf returns the load in a response, or nil if it has no valid one.
func loadOf(resp *http.Response) *spool.Load {
	text := resp.Header.Get(headerWorker)
	if text == "" {
		return nil
	}
	var l spool.Load
	var seconds int
	var state string
	_, err := fmt.Sscanf(text, loadFormat, &l.Unread, &l.Running, &l.Finished, &seconds, &state)
	if err != nil {
		return nil
	}
	if i := strings.Index(text, ", slots="); i >= 0 {
		_, err = fmt.Sscanf(text[i:], slotsFormat, &l.Slots, &l.Retrying)
	}
	if i := strings.Index(text, ", limit="); i >= 0 && err == nil {
		_, err = fmt.Sscanf(text[i:], limitFormat, &l.Limit, &l.Receiving)
	}
	if i := strings.Index(text, ", tries="); i >= 0 && err == nil {
		_, err = fmt.Sscanf(text[i:], cacheFormat, &l.Tries, &l.Asking)
	}
	if err != nil || min(l.Unread, l.Running, l.Slots, l.Retrying, l.Limit, l.Receiving, l.Tries, l.Asking, seconds) < 0 {
		return nil
	}
	l.Limit = min(l.Limit, maxStated)
	l.Receiving = min(l.Receiving, maxStated)
	l.Slots = min(l.Slots, maxStated)
	l.Retrying = min(l.Retrying, maxStated)
	l.Unread = min(l.Unread, maxStated)
	l.Running = min(l.Running, maxStated)
	l.StoppedFor = time.Duration(min(seconds, maxStated)) * time.Second
	l.State = spool.ConsumerState(strings.TrimSuffix(state, ",")) // a later version may append members
	return &l
}

// announceLoad adds the load of a worker to a response that may have receipts.
func (c *Collector) announceLoad(h http.Header, r *http.Request) {
	if c.cfg.Worker == nil || r.Method == methodAsk || r.Method == http.MethodGet {
		return
	}
	load, ok := c.cfg.Worker.Load()
	if !ok { // without the header, the sender would conclude that the inbox is no worker
		load.State = spool.ConsumerFailing
	}
	h.Set(headerWorker, formatLoad(load))
}

func actionOf(r *http.Request) spool.WorkerAction {
	return spool.WorkerAction(strings.TrimPrefix(r.URL.Path, "/"))
}

// isWorkerRequest reports whether a request has an action that this collector offers.
func (c *Collector) isWorkerRequest(r *http.Request) bool {
	isOffered := actionOf(r) == pathFollow || slices.Contains(formerPaths, actionOf(r))
	return c.cfg.Worker != nil && r.Method == methodAsk && isOffered
}

// orderOf returns the order that a request to a worker carries, or "".
func orderOf(r *http.Request) spool.WorkerAction {
	if path := actionOf(r); slices.Contains(formerOrders, path) {
		return path
	}
	return spool.WorkerAction(r.Header.Get(headerOrder))
}

// act applies the order of a request, and responds with the states of its files and the load.
func (c *Collector) act(r *http.Request, body io.Reader) (responseFunc, error) {
	query, keys, err := c.readKeys(r, body)
	if err != nil {
		return nil, err
	}
	var report spool.WorkerReport
	switch order := orderOf(r); {
	case order == "":
		report, err = c.follow(r, keys)
	case slices.Contains(orders, order):
		report, err = c.cfg.Worker.Act(order, keys)
	default:
		return nil, fmt.Errorf("%w: %s names no order", httpapi.ErrBadHeader, headerOrder)
	}
	if errors.Is(err, context.Canceled) { // an order ends a hold in this way, and logRejection must recognize that
		return nil, err
	}
	if err != nil {
		return nil, unavailable(err)
	}
	respond, err := statesResponse(query, report.States)
	if err != nil {
		return nil, err
	}
	return func(w http.ResponseWriter) {
		w.Header().Set(headerWorker, formatLoad(report.Load))
		respond(w)
	}, nil
}

// askWorker sends a request that the worker may hold for some time.
func (c *Client) askWorker(
	ctx context.Context, req *http.Request, to link.Endpoint, cluster string, keys []string, hold time.Duration,
) (report spool.WorkerReport, err error) {
	var sorted []askedKey
	if len(keys) > 0 {
		if sorted, err = sortKeys(keys); err != nil {
			return report, badOffer(err)
		}
	}
	states, load, err := c.askWith(ctx, req, to, cluster, sorted, hold)
	if err != nil {
		return report, err
	}
	if load == nil {
		return report, &link.Error{Outcome: link.Refused, Code: link.CodeQueryBlocked, Detail: "a proxy has removed the header " + headerWorker}
	}
	return spool.WorkerReport{States: states, Load: *load}, nil
}
