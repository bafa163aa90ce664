package dial

import (
	"context"
	"net"
	"net/http/httptrace"
	"sync"
	"time"
)

// StallTimer decides when a caller has waited long enough for a peer. It expires when its connection has
// made no progress for a timeout, or for longer on a slow link. An expiry also retires the idle connections
// to the same address; see [CloseIfRetired]. A StallTimer is safe for concurrent use.
type StallTimer struct {
	// Busy is optional, and must be set before the first Start. While it reports true, the timer does not
	// expire, and checks again after each timeout.
	Busy func() bool

	timeout time.Duration
	expire  func()

	mu     sync.Mutex // guards the fields below, and is held while Busy and expire run
	timer  *time.Timer
	conn   *Conn
	start  time.Time // zero while the timer is stopped
	closed bool
}

// NewStallTimer returns a stopped timer. timeout is the limit on a LAN. The function expire must not block
// or call the timer. It usually cancels a context.
func NewStallTimer(timeout time.Duration, expire func()) *StallTimer {
	return &StallTimer{timeout: timeout, expire: expire}
}

// Start starts or restarts the timer for conn. If conn does not come from a [Dialer], the timeout is fixed.
func (t *StallTimer) Start(conn net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	t.conn = Of(conn)
	t.start = time.Now()
	if t.timer == nil {
		t.timer = time.AfterFunc(t.timeout, t.check)
	} else {
		t.timer.Reset(t.timeout)
	}
}

// Running reports whether the timer has been started and not stopped since.
func (t *StallTimer) Running() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.start.IsZero()
}

// Stop stops the timer until the next Start. The timer does not expire after Stop has returned.
func (t *StallTimer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopLocked()
}

// Close stops the timer permanently.
func (t *StallTimer) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	t.stopLocked()
}

func (t *StallTimer) stopLocked() {
	t.start = time.Time{}
	if t.timer != nil {
		t.timer.Stop()
	}
}

func (t *StallTimer) check() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.start.IsZero() {
		return
	}
	if t.Busy != nil && t.Busy() {
		t.timer.Reset(t.timeout)
		return
	}
	if left := t.conn.Remaining(t.timeout, t.start); left > 0 {
		t.timer.Reset(left)
		return
	}
	t.conn.abandon(t.start)
	t.expire()
}

// WithResponseTimeout is [context.WithTimeout] for HTTP requests that may cross a slow link. The context
// ends when the [StallTimer] for the connection of its current request expires. [context.Cause] then
// returns [context.DeadlineExceeded].
//
// The requests must be sent one at a time, by a transport that calls [Dialed]. The timeout does not run
// during name lookup and the TCP handshake, which have their own limits.
func WithResponseTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, _, cancel := WithResponseTimer(ctx, timeout)
	return ctx, cancel
}

// WithResponseTimer is [WithResponseTimeout] for a caller that closes the timer before the context ends.
func WithResponseTimer(ctx context.Context, timeout time.Duration) (context.Context, *StallTimer, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	t := &requestTimer{StallTimer: NewStallTimer(timeout, func() { cancel(context.DeadlineExceeded) })}
	t.outer, _ = ctx.Value(requestTimerKey{}).(*requestTimer)
	ctx = httptrace.WithClientTrace(context.WithValue(ctx, requestTimerKey{}, t), &httptrace.ClientTrace{
		GetConn: func(string) { t.release() },
		GotConn: func(c httptrace.GotConnInfo) {
			CloseIfRetired(c)
			t.follow(c.Conn, true)
		},
	})
	return ctx, t.StallTimer, func() {
		t.Close()
		cancel(nil)
	}
}

// Dialing stops the response timeouts of ctx before a dial. They may still follow an earlier connection, whose TLS
// handshake has failed.
func Dialing(ctx context.Context) {
	for t, _ := ctx.Value(requestTimerKey{}).(*requestTimer); t != nil; t = t.outer {
		t.pause()
	}
}

// Dialed starts the response timeouts of ctx for a new connection, so that they cover its TLS handshake.
func Dialed(ctx context.Context, conn net.Conn) {
	for t, _ := ctx.Value(requestTimerKey{}).(*requestTimer); t != nil; t = t.outer {
		t.follow(conn, false)
	}
}

// CloseIfRetired closes a pooled connection that is probably dead, and reports whether it did. The
// transport then writes nothing to it and takes another connection.
//
// A connection is retired if it has been silent since before another connection to the same address
// stalled. After a NAT has lost its mappings, each idle connection would otherwise cost another timeout.
func CloseIfRetired(c httptrace.GotConnInfo) bool {
	conn := Of(c.Conn)
	if !c.Reused || !conn.retired() {
		return false
	}
	_ = conn.Close() // close the TCP connection, because closing TLS would write to it
	return true
}

// requestTimer points a StallTimer at the connection of the current request.
type requestTimer struct {
	*StallTimer
	outer *requestTimer // of an enclosing context; may be nil

	mu       sync.Mutex // guards assigned, and is locked before the timer
	assigned bool       // the transport has chosen a connection for the request
}

type requestTimerKey struct{}

// follow starts the timer for conn. It ignores a dial that completes after the request has been assigned
// to another connection.
func (t *requestTimer) follow(conn net.Conn, assigned bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if assigned || !t.assigned {
		t.assigned = assigned
		t.Start(conn)
	}
}

// pause stops the timer, unless the request has been assigned to a connection.
func (t *requestTimer) pause() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.assigned {
		t.Stop()
	}
}

// release stops the timer while the request waits for a connection.
func (t *requestTimer) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.assigned = false
	t.Stop()
}
