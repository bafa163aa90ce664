package delivery

import (
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// A small file that is claimed alone for an idle queue is sent while its claim is synced, but for
// the end of its body, without which no collector publishes it. The file then takes its usual way.
// The request that is to send it takes the early one over if it would make the same offer, and
// releases that end. Any other early request is cut, and is no attempt.

const (
	// earlyAfter is how long after its last request a queue is idle. A busier inbox does not use the time.
	earlyAfter = 5 * time.Millisecond
	// earlyWait is how long an early request waits to be taken over. Collectors wait for ten times as long.
	earlyWait = time.Second
	// earlyPause is how long none begins after one has failed: a proxy may refuse a body in chunks, or the disk be too slow.
	earlyPause = time.Minute
)

// early is a request that was begun before its file was in the queue.
type early struct {
	peer    transfer.Peer
	offer   transfer.Offer
	release chan struct{}
	cancel  context.CancelFunc
	limit   *time.Timer   // cancels it
	done    chan struct{} // closed when result is there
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

// mayBeginEarlyLocked reports whether a request could begin now, and would have nothing to tell but its file. The
// original's collector keeps what came of a body without an end.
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

// is reports whether there is a request, and it has made this offer to this collector.
func (e *early) is(peer transfer.Peer, o transfer.Offer) bool {
	if e == nil || e.peer != peer || o.Digest == nil || o.PossibleDuplicate {
		return false
	}
	was := e.offer
	return was.Key == o.Key && was.Name == o.Name && *was.Digest == *o.Digest && was.MTime.Equal(o.MTime) && was.Hops == o.Hops
}

// release lets an early request end, and reports whether its result stands. If not, the file was
// not published, and is to be sent the usual way.
func (q *queue) release(e *early) (_ transfer.Result, stands bool) {
	inTime := e.limit.Stop()
	if inTime {
		close(e.release)
	}
	<-e.done
	err := e.result.Err
	if inTime && (err == nil || turnedAway(sendError(err))) {
		return e.result, true // any other request would have had the same answer
	}
	q.u.cfg.Logger.Debug("early request failed, none for a minute", "collector", q.id, "err", err)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.earlyAt = time.Now().Add(earlyPause)
	return e.result, inTime && sendError(err).Outcome == transfer.Unknown
}

// end cuts a request, if there is one and it is not over.
func (e *early) end() {
	if e != nil {
		e.limit.Stop()
		e.cancel()
	}
}
