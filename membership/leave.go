package membership

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// announceTimeout limits the wait for each of the two final messages to be sent: this node's
// intent, and memberlist's leave message.
const announceTimeout = time.Second

// Leave announces that this node is leaving the network permanently, and then leaves. The pool
// keeps listening and tracking other nodes until Close, but sends no more updates about this node.
//
// Leave waits until the messages are sent, for at most two seconds or until ctx ends. It is
// idempotent. It returns ErrClosed after Close, or memberlist's error if no node was notified in
// time. In that case, other nodes detect a failure and may not have received the intent.
func (p *Pool) Leave(ctx context.Context) error {
	p.exit <- struct{}{}
	defer func() { <-p.exit }()
	if p.closed {
		return ErrClosed
	}
	return p.announceAndLeave(ctx, IntentLeave)
}

// Close announces that this node is stopping temporarily, unless it has already left, and shuts the
// pool down. It waits for the pool's goroutines and is idempotent. A failed announcement is only
// logged, because other nodes will detect the stop.
func (p *Pool) Close(ctx context.Context) error {
	p.exit <- struct{}{}
	defer func() { <-p.exit }()
	if p.closed {
		return nil
	}
	if err := p.announceAndLeave(ctx, IntentStop); err != nil {
		p.log.add(slog.LevelWarn, "cannot announce the shutdown to other members", slog.Any("err", err))
	}
	p.closed = true
	// The transport closes the streams that the loops wait on. The list no longer changes, and its Leave would
	// panic from now on.
	err := errors.Join(p.transport.Shutdown(), p.list.Shutdown())
	p.wg.Wait()
	p.stopLog()
	p.logWait.Wait()
	return err
}

// announceAndLeave broadcasts the intent, waits until it is sent, and then leaves. Without the wait,
// the leave message would replace the intent in memberlist's queue. The caller must hold p.exit.
func (p *Pool) announceAndLeave(ctx context.Context, intent Intent) error {
	if p.left {
		return nil
	}
	p.left = true
	p.stop() // otherwise joinLoop would rejoin
	p.Update(func(m *Meta) {
		if m.Intent == IntentNone {
			m.Intent = intent
		}
	})
	<-p.updated // wait for updateLoop to end, or its broadcast could replace the final messages
	p.listMu.Lock()
	defer p.listMu.Unlock()
	if err := p.list.UpdateNode(timeLeft(ctx, announceTimeout)); err != nil {
		p.log.add(slog.LevelDebug, "timed out announcing the intent to stop or leave", slog.Any("err", err))
	}
	return p.list.Leave(timeLeft(ctx, announceTimeout))
}

// timeLeft returns the time until ctx ends, clamped between 1 ms and limit. memberlist treats zero
// as no timeout.
func timeLeft(ctx context.Context, limit time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline))
	}
	if ctx.Err() != nil {
		limit = 0
	}
	return max(limit, time.Millisecond)
}
