package sending

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/node/sending/httplink"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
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
	watched map[watchedInbox]*inboxQueries
}

type watchedInbox struct {
	fsm.Collector
	network         string
	replacesByGrant bool // a change causes a query
	// isOptional marks an inbox that shares its files with others, outside a tree. Only unsettled files need its response.
	isOptional bool
}

func (in watchedInbox) queue() string { return outbox.QueueName(string(in.Cluster), string(in.ID)) }

// inboxQueries has the latest response of one inbox. A wait may query the inbox while its loop does.
type inboxQueries struct {
	watchedInbox
	to     link.Endpoint
	ctx    context.Context
	cancel context.CancelFunc
	begun  atomic.Int64 // numbers the queries

	mu       sync.Mutex
	answered int64 // the query that has returned state, or 0
	state    transfer.InboxState
	reported inboxReport
}

// inboxReport is what the copier learns about an inbox.
type inboxReport struct {
	inbox   copydir.Inbox
	accepts spool.Acceptance
}

// latest returns the last response, and what the copier knows. Both are zero until the inbox has responded.
func (q *inboxQueries) latest() (_ transfer.InboxState, reported copydir.Inbox, hasResponded bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.state, q.reported.inbox, q.answered > 0
}

// store keeps a response, unless a later query has returned first.
func (q *inboxQueries) store(number int64, state transfer.InboxState) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if number > q.answered {
		q.answered = number
		q.state = state
	}
}

// reportChange calls report if the last response or the tally says something new. The mutex keeps the reports in order.
func (q *inboxQueries) reportChange(tallies *copydir.Tallies, report func(inboxReport)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	next := inboxReport{accepts: q.state.Accepts, inbox: copydir.Inbox{Updates: q.state.Updates}}
	if q.state.ID != "" {
		next.inbox.Machine = copydir.Machine{Node: q.Node, Disk: q.state.ID}
	}
	if q.state.Replaces {
		next.inbox.ID = q.Node + "/" + q.state.ID
		next.inbox.Rollbacks = tallies.Confirmed(q.to.TableID).Rollbacks
	}
	if next != q.reported && q.ctx.Err() == nil {
		q.reported = next
		report(next)
	}
}

func newInboxWatch(ctx context.Context, r *role, report func(queue string, in copydir.Inbox)) *inboxWatch {
	return &inboxWatch{
		ctx:     ctx,
		links:   r.links,
		tallies: r.tallies,
		report:  report,
		log:     r.log,
		slots:   make(chan struct{}, maxInboxQueries),
		watched: map[watchedInbox]*inboxQueries{},
	}
}

// follow watches the inboxes that the rules can select.
func (w *inboxWatch) follow(network string, routes delivery.Routes) {
	wanted := map[watchedInbox]bool{}
	for _, name := range routes.Selectable() {
		cl := routes.Table.Clusters[name]
		for _, c := range cl.Collectors {
			grant, _ := routes.Table.Grant(c.Token)
			in := watchedInbox{Collector: c, network: network}
			in.replacesByGrant = slices.Contains(grant.Options[string(name)], config.OptionReplace)
			in.isOptional = !routing.IsAll(cl.Mode) && w.setAcceptance == nil
			wanted[in] = true
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for in, q := range w.watched {
		if !wanted[in] {
			q.cancel()
			delete(w.watched, in)
		}
	}
	for in := range wanted {
		if w.watched[in] == nil && w.ctx.Err() == nil {
			ctx, cancel := context.WithCancel(w.ctx)
			q := &inboxQueries{watchedInbox: in, to: link.EndpointOf(in.network, in.Collector), ctx: ctx, cancel: cancel}
			w.watched[in] = q
			w.wg.Go(func() { w.queryLoop(q) })
		}
	}
}

func (w *inboxWatch) queryLoop(q *inboxQueries) {
	isOnSite := q.External && q.Node != ""
	var backoff retry.Backoff
	w.firstQuery(q)
	for q.ctx.Err() == nil {
		switch state, reported, _ := q.latest(); {
		case state.Replaces && q.isOptional: // it gets no refill
			await.Sleep(q.ctx, retry.Unsupported.Limit())
		case state.Replaces:
			w.awaitRollback(q, reported, backoff.Next(retry.AwaitMetered))
		case w.setAcceptance != nil:
			w.awaitReplace(q, backoff.Next(retry.AwaitMetered))
		case isOnSite:
			w.awaitReplace(q, backoff.Next(retry.Unsupported))
		default:
			w.awaitReplace(q, retry.Unsupported.Limit())
		}
		_ = w.queryInTurn(q) // after a failure, the last response stands
	}
}

// firstQuery retries until the inbox responds or is no longer watched.
func (w *inboxWatch) firstQuery(q *inboxQueries) {
	err := w.queryInTurn(q)
	if err == nil {
		return
	}
	if !q.isOptional {
		w.unanswered.Add(1)
		defer w.unanswered.Add(-1)
	}
	var backoff retry.Backoff
	for began, isLogged := time.Now(), false; err != nil && q.ctx.Err() == nil; {
		if !isLogged && !q.isOptional && time.Since(began) >= unansweredTime {
			isLogged = true
			w.logUnanswered(q, err)
		}
		await.Sleep(q.ctx, backoff.Next(retry.Rejected))
		err = w.queryInTurn(q)
	}
}

func (w *inboxWatch) logUnanswered(q *inboxQueries, err error) {
	if q.IsReservation() {
		w.log.Info("an invited site has not joined yet, so its files wait", "queue", q.queue())
		return
	}
	w.log.Warn("cannot ask an inbox whether it needs the current files, will retry", "queue", q.queue(), "err", err, "remedy", "check its node and its link")
}

// isReserved reports whether a queue belongs to an invited site that has not opened its inbox yet.
func (w *inboxWatch) isReserved(queue string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for in := range w.watched {
		if in.IsReservation() && in.queue() == queue {
			return true
		}
	}
	return false
}

// queryInTurn is query within the limit of maxInboxQueries.
func (w *inboxWatch) queryInTurn(q *inboxQueries) error {
	select {
	case w.slots <- struct{}{}:
		defer func() { <-w.slots }()
		return w.query(q)
	case <-q.ctx.Done():
		return q.ctx.Err()
	}
}

// query asks an inbox for its state, and passes that to the copier before it returns.
func (w *inboxWatch) query(q *inboxQueries) error {
	number := q.begun.Add(1)
	state, err := w.links.InboxState(q.ctx, q.to)
	if err == nil {
		q.store(number, state)
	}
	q.reportChange(w.tallies, func(next inboxReport) { // also after an error, because a delivery may have shown a rollback
		if w.setAcceptance != nil {
			w.setAcceptance(q.queue(), next.accepts)
		}
		w.report(q.queue(), next.inbox)
	})
	return err
}

// awaitRollback waits without traffic until a delivery shows a rollback, for at most limit. A new disk shows as a rollback
// too. The caller therefore queries the id before it reports either, or the inbox would be refilled twice.
func (w *inboxWatch) awaitRollback(q *inboxQueries, known copydir.Inbox, limit time.Duration) {
	ctx, cancel := context.WithTimeout(q.ctx, limit)
	defer cancel()
	w.tallies.AwaitRollback(ctx, q.to.TableID, known.Rollbacks)
}

// awaitReplace waits without traffic until a delivery or a wait shows that the inbox replaces files, for at most limit.
func (w *inboxWatch) awaitReplace(q *inboxQueries, limit time.Duration) {
	ctx, cancel := context.WithTimeout(q.ctx, limit)
	defer cancel()
	for ctx.Err() == nil && !w.links.HasShownReplace(q.to) {
		if state, _, _ := q.latest(); state.Replaces {
			return
		}
		await.Sleep(ctx, retry.Await.Limit())
	}
}

// wait returns when all queries have ended. The context must have ended.
func (w *inboxWatch) wait() {
	w.mu.Lock() // follow may be starting a query
	clear(w.watched)
	w.mu.Unlock()
	w.wg.Wait()
}

const (
	// recheckTime is how long a wait awaits the response of an inbox. A later response still starts a refill.
	recheckTime = 4 * time.Second
	// promptRecheckTime is how long a poll awaits the responses, so that nearby inboxes cost no further poll.
	promptRecheckTime = 50 * time.Millisecond
	// successorTime is how long a wait lets the copier find the versions that make dead letters obsolete.
	successorTime = 5 * time.Second
)

var errNoResponse = fmt.Errorf("no response within %v", recheckTime)

// recheck makes a wait ask the inboxes of a copied directory whether they are still the inboxes that have confirmed its
// files. It asks when the scan ends, so that a refill starts at once. If files were still to go then, it asks again when
// they have arrived. It is not safe for concurrent use.
type recheck struct {
	copying   *copying // nil for an outbox
	scannedAt time.Time
	round     *recheckRound // the latest; nil before the scan has ended
	isFinal   bool          // no file has been to go since the round began
}

// recheckRound is one query to each inbox.
type recheckRound struct {
	done   chan struct{} // closed when the copier has applied the responses
	failed []inboxResult // valid after done
}

type inboxResult struct {
	inbox *inboxQueries
	err   error
}

// advance reports whether the inboxes have been asked since the drain passed. The caller must read the drain's state
// again afterwards, because a response may have started a refill.
func (r *recheck) advance(drained drainState) (isDone bool) {
	if r.copying == nil {
		return true
	}
	r.isFinal = r.isFinal && drained.isPassed
	isFirst := drained.isScanned && r.round == nil
	if isFirst {
		r.scannedAt = time.Now()
	}
	if isLast := drained.isPassed && !r.isFinal; isFirst || isLast {
		r.round = r.copying.inboxes.beginRound(r.copying.AwaitStep)
		r.isFinal = drained.isPassed
		diskguard.ClosedBy(r.round.done, time.Now().Add(promptRecheckTime))
	}
	return r.isFinal && r.round.isDone()
}

// isOverdue reports whether the failures of a directory count although some of its files are still to go.
func (r *recheck) isOverdue() bool {
	return r.round != nil && time.Since(r.scannedAt) >= successorTime
}

// unasked returns the inboxes that may replace files and have not responded in the latest round.
func (r *recheck) unasked(queues func() []delivery.QueueStatus, render func(message.Text) string) (all []httpapi.UnaskedInbox) {
	if r.round == nil || !r.round.isDone() {
		return nil
	}
	for _, result := range r.round.failed {
		name := render(message.Format("%s", message.Queue(result.inbox.queue())))
		reason := result.err.Error()
		if result.inbox.IsReservation() {
			cause, remedy := explainUnjoined(queues(), result.inbox.queue())
			reason = render(message.Format("%s; %s", cause, remedy))
		}
		all = append(all, httpapi.UnaskedInbox{Collector: string(result.inbox.ID), Name: name, Reason: reason})
	}
	slices.SortFunc(all, func(a, b httpapi.UnaskedInbox) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func (r *recheckRound) isDone() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// beginRound asks all inboxes at once, so that the inboxes that are off delay no others. The round never ends if the
// copier stops.
func (w *inboxWatch) beginRound(awaitStep func(context.Context) error) *recheckRound {
	round := &recheckRound{done: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() != nil {
		return round
	}
	asked := slices.Collect(maps.Values(w.watched))
	asked = slices.DeleteFunc(asked, func(q *inboxQueries) bool { return q.isOptional })
	results := make(chan inboxResult, len(asked))
	for _, q := range asked {
		w.wg.Go(func() { results <- inboxResult{q, w.query(q)} })
	}
	w.wg.Go(func() {
		round.failed = collectFailures(asked, results)
		if awaitStep(w.ctx) == nil {
			close(round.done)
		}
	})
	return round
}

// collectFailures returns when each inbox has a result, or after recheckTime.
func collectFailures(asked []*inboxQueries, results <-chan inboxResult) (failed []inboxResult) {
	errs := map[*inboxQueries]error{}
	for _, q := range asked {
		errs[q] = errNoResponse
	}
	timeout := time.After(recheckTime)
	for left := len(asked); left > 0; left-- {
		select {
		case result := <-results:
			errs[result.inbox] = result.err
		case <-timeout:
			left = 0
		}
	}
	for q, err := range errs {
		state, _, hasResponded := q.latest()
		mayReplace := state.Replaces || !hasResponded
		if err != nil && mayReplace && q.State != fsm.StateDraining {
			failed = append(failed, inboxResult{q, err})
		}
	}
	return failed
}
