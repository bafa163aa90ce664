package sending

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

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
func (r *recheck) unasked(render func(message.Text) string) (all []httpapi.UnaskedInbox) {
	if r.round == nil || !r.round.isDone() {
		return nil
	}
	for _, result := range r.round.failed {
		name := render(message.Format("%s", message.Queue(result.inbox.queue())))
		all = append(all, httpapi.UnaskedInbox{Collector: string(result.inbox.ID), Name: name, Reason: result.err.Error()})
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
