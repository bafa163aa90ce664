package dial

import (
	"cmp"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// MinProgress is how many received bytes count as progress. A peer cannot keep a connection
	// open by sending single bytes.
	MinProgress = 256
	// checksPerStall is how often per stall timeout a connection with pending data is sampled.
	checksPerStall = 10
	// maxCheckInterval keeps the samples fresh for other connections if the stall timeout is long.
	maxCheckInterval = 500 * time.Millisecond
	// assumedRate, in bytes per second, estimates when written data has reached a distant peer if
	// the kernel does not report it.
	assumedRate = 1 << 10
	// pieceSize is the unit of progress of writeInPieces. It fills three packets, which take 2 s at 16 kbit/s.
	pieceSize = 3 * 1460
	// patientResends is the number of retransmission timeouts that covers a packet that is lost twice,
	// because TCP doubles its timeout each time.
	patientResends = 4
	// maxPatience limits how far a slow link lengthens a timeout.
	maxPatience = 2 * time.Minute
)

// Conn is a connection from a [Dialer]. It fails if its peer stops acknowledging data, which TCP
// alone would tolerate for a quarter of an hour. It is safe for concurrent use.
//
// The methods that [net.Conn] lacks accept a nil Conn, which stands for a connection about which
// nothing is known.
type Conn struct {
	net.Conn
	socket    net.Conn // the TCP connection
	relay     *Relay   // nil unless the socket leads to an intermediary
	to        netip.Addr
	observed  bool          // the kernel reports the socket's state
	canResume bool          // see canResumeWrite
	stall     time.Duration // 0 for no limit
	paths     *paths
	peer      *peer

	mu         sync.Mutex  // guards the fields below
	near       bool        // once set, it stays set
	queued     bool        // packets have had to wait for the link; once set, it stays set
	state      socketState // the latest sample; without kernel support, an estimate from the handshake
	progressAt time.Time   // when the peer last acknowledged data or completed MinProgress bytes
	heardAt    time.Time   // when the peer last acknowledged or sent any data
	received   int         // bytes since progressAt
	drainedAt  time.Time   // without kernel support, when the written data should have arrived
	writers    int         // calls to Write in progress
	watchdog   *time.Timer // runs check; nil before the first write
	busySince  time.Time   // when the watchdog was started; zero while it is stopped
	failure    error       // set when the connection is closed or aborted
}

// newConn wraps a connection to address whose handshake has just completed.
func newConn(conn net.Conn, address string, handshake, stall time.Duration, p *paths) *Conn {
	to := peerOf(conn)
	now := time.Now()
	c := &Conn{
		Conn:       conn,
		socket:     conn,
		to:         to.Addr(),
		stall:      stall,
		paths:      p,
		peer:       p.recordConnect(address, to),
		progressAt: now,
		heardAt:    now,
	}
	c.state, c.observed = readSocket(conn)
	if c.state.least == 0 {
		handshake = max(handshake, time.Microsecond) // the clock may be coarse
		c.state.least = handshake
		c.state.smoothed = handshake
		c.state.variation = handshake / 2
	}
	c.canResume = canResumeWrite(conn)
	c.near = isNear(c.to, c.state.least)
	p.recordSample(c.to, c.measurementLocked(), c.state.smoothed)
	return c
}

// Of returns the Conn below conn, or nil if conn does not come from a [Dialer]. See [Unwrap].
func Of(conn net.Conn) *Conn {
	c, _ := Unwrap[*Conn](conn)
	return c
}

// Read implements [net.Conn].
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n > 0 {
		c.heardAt = time.Now()
		c.drainedAt = time.Time{}
		c.received += n
		if c.received >= MinProgress {
			c.progressAt = c.heardAt
			c.received = 0
		}
	}
	return n, c.explainLocked(err)
}

// Write implements [net.Conn].
func (c *Conn) Write(p []byte) (n int, err error) {
	c.beginWrite()
	switch {
	case c.relay != nil:
		n, err = c.writeRelayed(p)
	case c.observed || c.stall == 0:
		n, err = c.writeWithinLimit(p)
	case c.canResume:
		n, err = c.writeUnobserved(p)
	default:
		n, err = c.writeInPieces(p)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writers--
	return n, c.explainLocked(err)
}

// copyBuffers holds the buffers of ReadFrom, so that a stream of large files allocates none.
var copyBuffers = sync.Pool{New: func() any { return new([128 << 10]byte) }}

// ReadFrom sends the contents of r with larger reads than io.Copy uses, which saves a seventh of
// the CPU time for a large file.
func (c *Conn) ReadFrom(r io.Reader) (int64, error) {
	buf := copyBuffers.Get().(*[128 << 10]byte)
	defer copyBuffers.Put(buf)
	return io.CopyBuffer(struct{ io.Writer }{c}, r, buf[:]) // hide ReadFrom to avoid recursion
}

// Close implements [net.Conn].
func (c *Conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopWatchdogLocked()
	c.failure = cmp.Or(c.failure, net.ErrClosed)
	return c.Conn.Close()
}

// Measure returns the current measurement of the connection.
func (c *Conn) Measure() Measurement {
	if c == nil {
		return Measurement{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sampleLocked()
	return c.measurementLocked()
}

// Remaining returns how much longer a caller should wait for the peer. timeout is the caller's limit
// on a LAN, and start is when it began to wait. Progress restarts the timeout, and a slow link
// lengthens it. If the result is positive, the caller must ask again after that time.
func (c *Conn) Remaining(timeout time.Duration, start time.Time) time.Duration {
	if c == nil {
		return timeout - time.Since(start)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sampleLocked()
	return c.remainingLocked(timeout, start)
}

// Pending reports whether written data has not reached the peer yet. The connection fails by itself
// if that takes too long.
func (c *Conn) Pending() bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sampleLocked()
	return !c.busySince.IsZero() && c.pendingLocked()
}

// Stalled reports whether the connection was aborted for lack of progress.
func (c *Conn) Stalled() bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return errors.Is(c.failure, os.ErrDeadlineExceeded)
}

// Closed reports whether the connection was closed or aborted at this end.
func (c *Conn) Closed() bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failure != nil
}

// retired reports whether the connection has been silent since before another connection to the same
// address stalled.
func (c *Conn) retired() bool {
	if c == nil {
		return false
	}
	since := c.peer.silentSince.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	return since != nil && c.heardAt.Before(*since)
}

// abandon records that the caller gives up on a peer for which it has waited since start. It retires
// the idle connections to that address.
func (c *Conn) abandon(start time.Time) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.retireOthersLocked(start)
}

// beginWrite counts a writer and starts the watchdog.
func (c *Conn) beginWrite() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writers++
	if c.stall == 0 || !c.busySince.IsZero() {
		return
	}
	c.busySince = time.Now()
	if c.watchdog == nil {
		c.watchdog = time.AfterFunc(c.checkInterval(), c.check)
	} else {
		c.watchdog.Reset(c.checkInterval())
	}
}

// writeUnobserved writes without the kernel's help. Data counts as progress when the socket buffer
// accepts it, and short deadlines reveal how much that is.
func (c *Conn) writeUnobserved(p []byte) (sent int, err error) {
	for {
		if err := c.SetWriteDeadline(time.Now().Add(c.checkInterval())); err != nil {
			return sent, err
		}
		n, err := c.Conn.Write(p[sent:])
		if sent += n; n > 0 {
			c.recordBuffered(n)
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return sent, err
		}
	}
}

// writeInPieces is writeUnobserved without deadlines. The watchdog ends a stalled write by closing the connection.
func (c *Conn) writeInPieces(p []byte) (sent int, err error) {
	for piece := range slices.Chunk(p, pieceSize) {
		n, err := c.Conn.Write(piece)
		sent += n
		if err != nil {
			return sent, err
		}
		c.recordBuffered(n)
	}
	return sent, nil
}

func (c *Conn) recordBuffered(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.progressAt = time.Now()
	if !c.isNearLocked() {
		backlog := max(time.Until(c.drainedAt), 0) + time.Duration(n)*(time.Second/assumedRate)
		c.drainedAt = c.progressAt.Add(min(backlog, maxPatience))
	}
}

// check is the watchdog. It runs while data is pending and aborts the connection if that data makes
// no progress.
func (c *Conn) check() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busySince.IsZero() {
		return
	}
	progressed := c.sampleLocked()
	if !c.pendingLocked() {
		c.stopWatchdogLocked()
		return
	}
	if progressed { // the progress may be old if this process was suspended, which is not the peer's fault
		c.watchdog.Reset(c.checkInterval())
		return
	}
	if left := c.remainingLocked(c.stall, c.busySince); left > 0 {
		c.watchdog.Reset(min(left, c.checkInterval()))
		return
	}
	c.retireOthersLocked(c.busySince)
	c.stopWatchdogLocked()
	c.failure = &net.OpError{Op: "write", Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.ErrDeadlineExceeded}
	if tcp, ok := c.socket.(Socket); ok {
		_ = tcp.SetLinger(0) // otherwise the kernel would send the stale data when the link returns
	}
	_ = c.Conn.Close() // reads and writes report c.failure
}

func (c *Conn) checkInterval() time.Duration { return min(c.stall/checksPerStall, maxCheckInterval) }

func (c *Conn) stopWatchdogLocked() {
	c.busySince = time.Time{}
	if c.watchdog != nil {
		c.watchdog.Stop()
	}
}

// sampleLocked reads the socket's state and reports whether data was acknowledged since the last sample.
func (c *Conn) sampleLocked() bool {
	if !c.observed {
		return false
	}
	s, ok := readSocket(c.socket)
	if !ok {
		c.state.pending = false
		return false
	}
	progressed := s.delivered != c.state.delivered
	s.least = cmp.Or(s.least, c.state.least)
	c.near = c.near || isNear(c.to, s.least) // a busy LAN may have delayed the handshake
	c.state = s
	if progressed {
		acknowledgedAt := time.Now().Add(-s.sinceAck)
		c.progressAt = latest(c.progressAt, acknowledgedAt)
		c.heardAt = latest(c.heardAt, acknowledgedAt)
		c.paths.recordSample(c.to, Measurement{RoundTrip: s.least, Near: c.near}, s.smoothed)
		if c.relay != nil {
			c.paths.recordRelayed(c.peer, c.measurementLocked())
		}
	}
	return progressed
}

// remainingLocked implements Remaining.
func (c *Conn) remainingLocked(timeout time.Duration, start time.Time) time.Duration {
	if !c.near || c.state.smoothed >= congested {
		timeout = max(timeout+c.state.least, min(patientResends*c.state.retransmitTimeout(), maxPatience))
	}
	return max(timeout, c.relayedPatience()) - time.Since(latest(start, latest(c.progressAt, c.drainedAt)))
}

func (c *Conn) measurementLocked() Measurement {
	m := Measurement{RoundTrip: c.state.least, Near: c.isNearLocked()}
	if c.relay != nil {
		m.RoundTrip += c.relay.Beyond
	}
	return m
}

// isNearLocked reports whether the far end is near. The field near describes only the socket's peer.
func (c *Conn) isNearLocked() bool { return c.near && !c.isFarBeyond() }

func (c *Conn) pendingLocked() bool { return c.writers > 0 || c.state.pending }

func (c *Conn) retireOthersLocked(start time.Time) {
	since := latest(start, c.heardAt)
	c.peer.silentSince.Store(&since)
}

// explainLocked replaces the error of an aborted connection with the reason for the abort.
func (c *Conn) explainLocked(err error) error {
	if err != nil && errors.Is(c.failure, os.ErrDeadlineExceeded) {
		return c.failure
	}
	return err
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
