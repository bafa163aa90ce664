package transfer

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// This file holds both ends of the requests to a worker. doc.go shows their format.

const (
	headerWorker = "Relay-Worker"
	loadFormat   = "unread=%d, running=%d, finished=%d, stopped=%d, state=%s"
	// slotsFormat follows loadFormat unless both values are zero.
	slotsFormat = ", slots=%d, retrying=%d"
	// limitFormat follows if the worker has a limit.
	limitFormat = ", limit=%d, receiving=%d"
	// cacheFormat follows if [spool.Load.IsCache].
	cacheFormat = ", tries=%d, asking=%d"
	// maxStated keeps the sums of the counts and seconds that workers state from overflowing.
	maxStated = 1 << 24
)

var workerActions = []spool.WorkerAction{
	spool.WorkerInspect, spool.WorkerWithdraw, spool.WorkerWithdrawRetries, spool.WorkerRestore, spool.WorkerRemove,
}

// Worker is an inbox whose unread files their sender may withdraw. Its methods must be safe for concurrent use.
type Worker interface {
	// Load returns the load. ok is false if the inbox cannot count its files.
	Load() (load spool.Load, ok bool)
	// Act applies an action to files, which it knows by their idempotency keys.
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
	return c.cfg.Worker != nil && r.Method == methodAsk && slices.Contains(workerActions, actionOf(r))
}

// act applies the action of a request, and responds with the states of its files and the load.
func (c *Collector) act(r *http.Request, body io.Reader) (responseFunc, error) {
	query, keys, err := c.readKeys(r, body)
	if err != nil {
		return nil, err
	}
	c.hold(r)
	report, err := c.cfg.Worker.Act(actionOf(r), keys)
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

// Act sends an action to a worker, as [link.Link.Act] describes. The request is safe for every kind of collector.
func (c *Client) Act(
	ctx context.Context, to link.Endpoint, cluster string, action spool.WorkerAction, keys []string,
) (report spool.WorkerReport, err error) {
	if action.IsForJobs() {
		report.Jobs, err = c.actOnJobs(ctx, to, cluster, action, keys)
		return report, err
	}
	states, load, err := c.askWorker(ctx, to, cluster, action, keys)
	if err != nil {
		return report, err
	}
	if load == nil {
		return report, &link.Error{Outcome: link.Refused, Code: link.CodeQueryBlocked, Detail: "a proxy has removed the header " + headerWorker}
	}
	return spool.WorkerReport{States: states, Load: *load}, nil
}

func (c *Client) askWorker(
	ctx context.Context, to link.Endpoint, cluster string, action spool.WorkerAction, keys []string,
) ([]spool.Processing, *spool.Load, error) {
	if len(keys) == 0 {
		return c.askAt(ctx, to, string(action), cluster, nil)
	}
	if action == spool.WorkerAwait {
		return c.awaitLoad(ctx, to, cluster, keys[0])
	}
	sorted, err := sortKeys(keys)
	if err != nil {
		return nil, nil, badOffer(err)
	}
	return c.askAt(ctx, to, string(action), cluster, sorted)
}

// A worker answers a held poll when its load changes.

const (
	headerAwait = "Relay-Await"
	// maxHold is below the idle timeouts of common proxies.
	maxHold = 25 * time.Second
	// maxAskingHold applies while a job asks, which the sender may not know yet.
	maxAskingHold = time.Second
	// A held poll compares the load after a tenth of the time that it has waited, within these bounds.
	minHoldPause = 10 * time.Millisecond
	maxHoldPause = 500 * time.Millisecond
)

// hold waits while the worker has the load that a request names, for up to maxHold. A job that begins to ask for its
// sender ends the wait too.
func (c *Collector) hold(r *http.Request) {
	known := r.Header.Get(headerAwait)
	if known == "" || actionOf(r) != spool.WorkerInspect {
		return
	}
	began := time.Now()
	asking := math.MaxInt
	for time.Since(began) < maxHold && !c.isClosing() {
		load, ok := c.cfg.Worker.Load()
		if !ok || load.Fingerprint() != known || load.Asking > asking {
			return
		}
		asking = load.Asking
		if asking > 0 && time.Since(began) >= maxAskingHold {
			return
		}
		if !await.Sleep(r.Context(), min(maxHoldPause, max(minHoldPause, time.Since(began)/10))) {
			return
		}
	}
}

func (c *Collector) isClosing() bool { return c.cfg.IsClosing != nil && c.cfg.IsClosing() }

// awaitLoad implements [spool.WorkerAwait].
func (c *Client) awaitLoad(ctx context.Context, to link.Endpoint, cluster, known string) ([]spool.Processing, *spool.Load, error) {
	req := c.newRequest(methodAsk, to, string(spool.WorkerInspect))
	req.Header.Set(headerAwait, known)
	return c.askWith(ctx, req, to, cluster, nil, maxHold+firstByteTimeout)
}
