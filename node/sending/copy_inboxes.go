package sending

import (
	"context"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/delivery"
	"github.com/bucket-relay/bucket-relay/node/httplink"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

const (
	// maxInboxQueries limits the concurrent queries of one copied directory.
	maxInboxQueries = 16
	// maxFrequentInboxes is the number of inboxes up to which a near inbox is queried more often than a distant one.
	maxFrequentInboxes = 32
)

// inboxWatch finds the inboxes that replace files, and notices when they have a new disk. The table shows neither. It queries
// each inbox when its entry changes, and repeats that only for a site and for an inbox that replaces files.
// Safe for concurrent use.
type inboxWatch struct {
	ctx    context.Context
	links  *httplink.Pool
	report func(queue, id string)
	slots  chan struct{} // semaphore
	wg     sync.WaitGroup

	mu      sync.Mutex
	watched map[watchedInbox]context.CancelFunc
	failed  map[watchedInbox]error // the inboxes that have never responded
}

type watchedInbox struct {
	fsm.Collector
	network         string
	replacesByGrant bool // a change causes a query
}

func newInboxWatch(ctx context.Context, links *httplink.Pool, report func(queue, id string)) *inboxWatch {
	return &inboxWatch{
		ctx: ctx, links: links, report: report, slots: make(chan struct{}, maxInboxQueries),
		watched: map[watchedInbox]context.CancelFunc{}, failed: map[watchedInbox]error{},
	}
}

// follow watches the inboxes that get every file of their cluster.
func (w *inboxWatch) follow(network string, routes delivery.Routes) {
	wanted := map[watchedInbox]bool{}
	for _, name := range routes.Selectable() {
		cl := routes.Table.Clusters[name]
		for _, c := range cl.Collectors {
			grant, _ := routes.Table.Grant(c.Token)
			wanted[watchedInbox{c, network, slices.Contains(grant.Options[string(name)], config.OptionReplace)}] = routing.IsAll(cl.Mode)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for in, cancel := range w.watched {
		if !wanted[in] {
			cancel()
			delete(w.watched, in)
		}
	}
	for in, isWanted := range wanted {
		if isWanted && w.watched[in] == nil && w.ctx.Err() == nil {
			ctx, cancel := context.WithCancel(w.ctx)
			w.watched[in] = cancel
			w.wg.Go(func() { w.queryLoop(ctx, in, len(wanted) <= maxFrequentInboxes) })
		}
	}
}

func (w *inboxWatch) queryLoop(ctx context.Context, in watchedInbox, isOneOfFew bool) {
	defer w.setFailure(in, nil)
	to := link.EndpointOf(in.network, in.Collector)
	isOnSite := in.External && in.Node != ""
	var backoff retry.Backoff
	for known, hasResponded := "", false; ctx.Err() == nil; {
		w.slots <- struct{}{} // every query has a timeout
		state, err := w.links.InboxState(ctx, to)
		<-w.slots
		if !hasResponded {
			w.setFailure(in, err)
			hasResponded = err == nil
		}
		if err == nil && !state.Replaces && !isOnSite {
			return
		}
		if id := in.Node + "/" + state.ID; state.Replaces && id != known {
			known = id
			w.report(outbox.QueueName(string(in.Cluster), string(in.ID)), id)
		}
		policy := retry.AwaitMetered
		switch {
		case !hasResponded:
			policy = retry.Rejected
		case known == "":
			policy = retry.Unsupported
		case isOneOfFew && w.links.Open(to).Path().Near:
			policy = retry.Await
		}
		sidecar.Sleep(ctx, backoff.Next(policy))
	}
}

func (w *inboxWatch) setFailure(in watchedInbox, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failed[in] = err; err == nil {
		delete(w.failed, in)
	}
}

// unanswered returns the number of inboxes that have never responded.
func (w *inboxWatch) unanswered() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.failed)
}

// wait returns when all queries have ended. The context must have ended.
func (w *inboxWatch) wait() {
	w.mu.Lock() // follow may be starting a query
	clear(w.watched)
	w.mu.Unlock()
	w.wg.Wait()
}
