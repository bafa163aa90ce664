package httpapi

import (
	"context"
	"net"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// WithResponseTimeout is [context.WithTimeout] for requests that may cross a slow link. The context
// ends when the connection of its current request has made no progress for timeout, or for longer if
// the round trip is long. [context.Cause] then returns [context.DeadlineExceeded].
//
// The requests must use a transport from [NewTransport], one at a time. The timeout does not run
// during name lookup and the TCP handshake, which have their own limits.
func WithResponseTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, t := withRequestTimer(ctx, timeout)
	return ctx, t.stop
}

// withRequestTimer implements [WithResponseTimeout], and returns the timer.
func withRequestTimer(ctx context.Context, timeout time.Duration) (context.Context, *progressTimer) {
	ctx, t := newProgressTimer(ctx, timeout)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { t.pause() },
		GotConn: func(c httptrace.GotConnInfo) {
			CloseIfRetired(c)
			t.follow(c.Conn, true)
		},
	})
	return ctx, t
}

// WithLANTimeout returns a context for a series of requests that must end promptly on a LAN, and must
// also work on a slow link. The context ends when timeout has passed since the first attempt to
// connect, unless a connection has shown that the node is distant. Each request to a distant node
// fails only after timeout without progress; see [WithResponseTime]. In both cases the request's error
// is [context.DeadlineExceeded]. A name lookup has its own limit.
func (c *Client) WithLANTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	start := sync.OnceFunc(func() {
		timer := time.AfterFunc(timeout, func() {
			if !dial.Measured(c.hostPort).Distant() {
				cancel(context.DeadlineExceeded)
			}
		})
		context.AfterFunc(ctx, func() { timer.Stop() })
	})
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectStart: func(_, _ string) { start() },
		GotConn:      func(httptrace.GotConnInfo) { start() }, // a pooled connection
	})
	return WithResponseTime(traced, timeout), func() { cancel(nil) }
}

// CloseIfRetired closes a pooled connection that is probably dead (see [dial.Conn.Retired]) and
// reports whether it did. The transport then writes nothing to it and takes another connection.
func CloseIfRetired(c httptrace.GotConnInfo) bool {
	conn := dial.Of(c.Conn)
	if !c.Reused || !conn.Retired() {
		return false
	}
	_ = conn.Close() // close the TCP connection, because closing TLS would write to it
	return true
}

// progressTimer cancels a context when a connection makes no progress.
type progressTimer struct {
	timeout time.Duration
	cancel  context.CancelCauseFunc
	outer   *progressTimer // of an enclosing context; may be nil

	mu       sync.Mutex // guards the fields below
	timer    *time.Timer
	conn     *dial.Conn
	start    time.Time // when the timer began to follow conn; zero while it is paused
	assigned bool      // the transport has chosen conn for the request
	stopped  bool
}

type progressTimerKey struct{}

// newProgressTimer returns a paused timer and the context that it cancels.
func newProgressTimer(ctx context.Context, timeout time.Duration) (context.Context, *progressTimer) {
	t := &progressTimer{timeout: timeout}
	t.outer, _ = ctx.Value(progressTimerKey{}).(*progressTimer)
	ctx, t.cancel = context.WithCancelCause(ctx)
	return context.WithValue(ctx, progressTimerKey{}, t), t
}

// followDialed makes the timers of ctx follow a new connection, so that they cover its TLS handshake.
func followDialed(ctx context.Context, conn net.Conn) {
	for t, _ := ctx.Value(progressTimerKey{}).(*progressTimer); t != nil; t = t.outer {
		t.follow(conn, false)
	}
}

// follow starts the timer for conn. A dial that completes after the request has been assigned to
// another connection is ignored.
func (t *progressTimer) follow(conn net.Conn, assigned bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped || t.assigned && !assigned {
		return
	}
	t.conn, t.start, t.assigned = dial.Of(conn), time.Now(), assigned
	if t.timer == nil {
		t.timer = time.AfterFunc(t.timeout, t.onTimer)
	} else {
		t.timer.Reset(t.timeout)
	}
}

func (t *progressTimer) pause() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.start, t.assigned = time.Time{}, false
}

// stop ends the timer and cancels its context.
func (t *progressTimer) stop() {
	t.disarm()
	t.cancel(nil)
}

// disarm ends the timer permanently, without canceling its context.
func (t *progressTimer) disarm() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped = true; t.timer != nil {
		t.timer.Stop()
	}
}

func (t *progressTimer) onTimer() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped || t.start.IsZero() {
		return
	}
	if left := t.conn.Remaining(t.timeout, t.start); left > 0 {
		t.timer.Reset(left)
		return
	}
	t.conn.Abandon(t.start)
	t.cancel(context.DeadlineExceeded)
}
