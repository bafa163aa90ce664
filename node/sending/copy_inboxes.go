package sending

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/node/sending/httplink"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/retry"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

const (
	// maxInboxQueries limits the concurrent queries of one copied directory.
	maxInboxQueries = 16
	// unansweredTime is how long the first query of an inbox may fail before that is logged. Sites need time to reconnect.
	unansweredTime = time.Minute
)

// inboxWatch finds the inboxes that replace files, and notices when they have lost files. The table shows neither; see
// "Refills" in spool/copydir/DESIGN.md. Safe for concurrent use.
type inboxWatch struct {
	ctx     context.Context
	links   *httplink.Pool
	tallies *copydir.Tallies
	report  func(queue string, in copydir.Inbox)
	slots   chan struct{} // semaphore
	wg      sync.WaitGroup
	log     *slog.Logger

	setAcceptance func(queue string, accepts spool.Acceptance) // nil unless the directory is a tree

	unanswered atomic.Int64 // the inboxes that have never responded

	mu      sync.Mutex
	watched map[watchedInbox]context.CancelFunc
}

type watchedInbox struct {
	fsm.Collector
	network         string
	replacesByGrant bool // a change causes a query
}

func newInboxWatch(ctx context.Context, r *role, report func(queue string, in copydir.Inbox)) *inboxWatch {
	return &inboxWatch{
		ctx: ctx, links: r.links, tallies: r.tallies, report: report, log: r.log, slots: make(chan struct{}, maxInboxQueries),
		watched: map[watchedInbox]context.CancelFunc{},
	}
}

// follow watches the inboxes that get every file of their cluster. For a tree, it watches all inboxes.
func (w *inboxWatch) follow(network string, routes delivery.Routes) {
	wanted := map[watchedInbox]bool{}
	for _, name := range routes.Selectable() {
		cl := routes.Table.Clusters[name]
		for _, c := range cl.Collectors {
			grant, _ := routes.Table.Grant(c.Token)
			wanted[watchedInbox{c, network, slices.Contains(grant.Options[string(name)], config.OptionReplace)}] = routing.IsAll(cl.Mode) || w.setAcceptance != nil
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
			w.wg.Go(func() { w.queryLoop(ctx, in) })
		}
	}
}

func (w *inboxWatch) queryLoop(ctx context.Context, in watchedInbox) {
	to, queue := link.EndpointOf(in.network, in.Collector), in.queue()
	isOnSite := in.External && in.Node != ""
	var backoff retry.Backoff
	var known copydir.Inbox
	var hasReported bool
	for state := w.firstQuery(ctx, to, queue); ctx.Err() == nil; {
		current := copydir.Inbox{ID: in.Node + "/" + state.ID, Rollbacks: w.tallies.Confirmed(to.TableID).Rollbacks}
		if !state.Replaces {
			current = copydir.Inbox{}
		}
		if current != known || !hasReported {
			hasReported = true
			known = current
			w.report(queue, current)
		}
		switch {
		case state.Replaces:
			w.awaitRollback(ctx, to, known, backoff.Next(retry.AwaitMetered))
		case w.setAcceptance != nil:
			w.awaitReplace(ctx, to, backoff.Next(retry.AwaitMetered))
		case isOnSite:
			w.awaitReplace(ctx, to, backoff.Next(retry.Unsupported))
		default:
			w.awaitReplace(ctx, to, retry.Unsupported.Limit())
		}
		if next, err := w.query(ctx, to, queue); err == nil { // otherwise the last response stands
			state = next
		}
	}
}

// firstQuery retries until the inbox responds or ctx ends.
func (w *inboxWatch) firstQuery(ctx context.Context, to link.Endpoint, queue string) transfer.InboxState {
	state, err := w.query(ctx, to, queue)
	if err == nil {
		return state
	}
	w.unanswered.Add(1)
	defer w.unanswered.Add(-1)
	var backoff retry.Backoff
	for began, isLogged := time.Now(), false; err != nil && ctx.Err() == nil; {
		if !isLogged && time.Since(began) >= unansweredTime {
			isLogged = true
			w.log.Warn("cannot ask an inbox whether it needs the current files, will retry", "queue", queue, "err", err, "remedy", "check its node and its link")
		}
		sidecar.Sleep(ctx, backoff.Next(retry.Rejected))
		state, err = w.query(ctx, to, queue)
	}
	return state
}

func (w *inboxWatch) query(ctx context.Context, to link.Endpoint, queue string) (transfer.InboxState, error) {
	select {
	case w.slots <- struct{}{}:
		defer func() { <-w.slots }()
		state, err := w.links.InboxState(ctx, to)
		if err == nil && w.setAcceptance != nil {
			w.setAcceptance(queue, state.Accepts)
		}
		return state, err
	case <-ctx.Done():
		return transfer.InboxState{}, ctx.Err()
	}
}

// awaitRollback waits without traffic until a delivery shows a rollback, for at most limit. A new disk shows as a rollback
// too. The caller therefore queries the id before it reports either, or the inbox would be refilled twice.
func (w *inboxWatch) awaitRollback(ctx context.Context, to link.Endpoint, known copydir.Inbox, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	w.tallies.AwaitRollback(ctx, to.TableID, known.Rollbacks)
}

// awaitReplace waits without traffic until a delivery shows that the inbox replaces files, for at most limit.
func (w *inboxWatch) awaitReplace(ctx context.Context, to link.Endpoint, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for ctx.Err() == nil && !w.links.HasShownReplace(to) {
		sidecar.Sleep(ctx, retry.Await.Limit())
	}
}

// wait returns when all queries have ended. The context must have ended.
func (w *inboxWatch) wait() {
	w.mu.Lock() // follow may be starting a query
	clear(w.watched)
	w.mu.Unlock()
	w.wg.Wait()
}
