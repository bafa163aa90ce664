package delivery

import (
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// An early request sends a small file while its claim is being synced, if the file was claimed alone
// for an idle queue. It withholds the end of the body, so the collector cannot publish the file yet.
// The file then passes through the queue as usual. If the regular request would make the same offer,
// it adopts the early request and completes the body. Otherwise the early request is canceled and
// does not count as an attempt.

const (
	// earlyAfter is how long after its last request a queue counts as idle. A busier inbox gains
	// nothing from an early request.
	earlyAfter = 5 * time.Millisecond
	// earlyWait is how long an early request waits to be adopted. Collectors wait ten times as long.
	earlyWait = time.Second
	// earlyPause is how long early requests are disabled after one fails. A proxy may reject chunked
	// bodies, or the disk may be too slow.
	earlyPause = time.Minute
)

// early is a request that started before its file was in the queue.
type early struct {
	peer    transfer.Peer
	offer   transfer.Offer
	release chan struct{}
	cancel  context.CancelFunc
	limit   *time.Timer   // cancels the request after earlyWait
	done    chan struct{} // closed when result is set
	result  transfer.Result
}

// viewer implements outbox.Viewer.
func (u *Uploader) viewer(name string, size int64) func(outbox.Item, *outbox.File) {
	u.mu.Lock()
	q := u.queues[name]
	u.mu.Unlock()
	if q == nil || size == 0 || size > heldFile {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.mayBeginEarlyLocked() {
		return nil
	}
	peer := q.peer
	return func(it outbox.Item, f *outbox.File) { q.sendEarly(peer, it, f) }
}

// mayBeginEarlyLocked reports whether the queue is idle and the collector needs no watermarks of
// earlier epochs. Node.js collectors are excluded because they keep truncated bodies.
func (q *queue) mayBeginEarlyLocked() bool {
	idle := q.listed && !q.breaker.open() && !q.paused.holds() && q.requests() == 0 && time.Since(q.lastEnd) >= earlyAfter
	return idle && q.kind == peerRelay && q.toldEarlier && !time.Now().Before(q.earlyAt)
}

func (q *queue) sendEarly(peer transfer.Peer, it outbox.Item, f *outbox.File) {
	o, giveBack, err := q.offerOf(newDelivery(it, time.Now()), f, false)
	if err != nil {
		giveBack()
		return
	}
	ctx, cancel := context.WithCancel(q.u.ctx)
	e := &early{peer: peer, release: make(chan struct{}), cancel: cancel, limit: time.AfterFunc(earlyWait, cancel), done: make(chan struct{})}
	o.Settled, _ = q.marks()
	o.Release = e.release
	e.offer = o
	q.mu.Lock()
	before := q.early
	q.early = e
	q.mu.Unlock()
	before.end()
	q.u.wg.Go(func() {
		defer close(e.done)
		defer giveBack()
		e.result.Receipt, e.result.Err = q.u.send.Put(ctx, peer, o)
	})
}

// is reports whether e made the offer o to peer. e may be nil.
func (e *early) is(peer transfer.Peer, o transfer.Offer) bool {
	if e == nil || e.peer != peer || o.Digest == nil || o.PossibleDuplicate {
		return false
	}
	was := e.offer
	return was.Key == o.Key && was.Name == o.Name && *was.Digest == *o.Digest && was.MTime.Equal(o.MTime) && was.Hops == o.Hops
}

// release completes an early request and reports whether its result counts. If not, the file was not
// published and must be sent normally.
func (q *queue) release(e *early) (_ transfer.Result, stands bool) {
	inTime := e.limit.Stop()
	if inTime {
		close(e.release)
	}
	<-e.done
	err := e.result.Err
	if inTime && (err == nil || turnedAway(sendError(err))) {
		return e.result, true // a regular request would get the same response
	}
	q.u.cfg.Logger.Debug("early request failed, none for a minute", "collector", q.id, "err", err)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.earlyAt = time.Now().Add(earlyPause)
	return e.result, inTime && sendError(err).Outcome == transfer.Unknown
}

// end cancels the request if it is still running. e may be nil.
func (e *early) end() {
	if e != nil {
		e.limit.Stop()
		e.cancel()
	}
}
