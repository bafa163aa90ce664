package dial

import (
	"net"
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
