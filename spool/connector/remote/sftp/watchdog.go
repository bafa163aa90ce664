package sftp

import (
	"encoding/binary"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
)

const (
	// defaultProgressTimeout leaves a server time to sync a large file.
	defaultProgressTimeout = 5 * time.Minute
	// pingPatience is how many timeouts a watchdog waits for the response to its ping.
	pingPatience = 3
)

// watchdog ends an SFTP session whose requests make no progress. The deadline of the socket cannot do that,
// because the SSH server may send keep-alives while its SFTP process hangs.
//
// Halfway through the timeout it pings the SSH server. The ping queues behind the session's data in both
// directions, so the time until its response belongs to a slow link and does not count.
type watchdog struct {
	timeout time.Duration
	ping    func() // returns when the SSH server has responded or the connection has ended
	abort   func()

	// sent receives a value when a request begins, unless it holds one.
	sent     chan struct{}
	requests atomic.Int64
	hasFired atomic.Bool

	mu         sync.Mutex
	pending    int       // requests without a complete response
	progressAt time.Time // the last response byte, or the start of the wait
}

func newWatchdog(timeout time.Duration, ping, abort func()) *watchdog {
	return &watchdog{timeout: timeout, ping: ping, abort: abort, sent: make(chan struct{}, 1)}
}

// watchLoop returns when closed is closed, or after it has aborted the connection.
func (w *watchdog) watchLoop(closed <-chan struct{}) {
	waitFor := func(event <-chan struct{}, limit time.Duration) (isOpen bool) {
		select {
		case <-closed:
			return false
		case <-event:
		case <-time.After(limit):
		}
		return true
	}
	for half := w.timeout / 2; waitFor(nil, half-w.silence()); {
		if w.silence() < half {
			continue
		}
		pingedAt := time.Now()
		pong := make(chan struct{})
		go func() { // ends with the connection
			defer close(pong)
			w.ping()
		}()
		if !waitFor(pong, pingPatience*w.timeout) || !waitFor(nil, half) {
			return
		}
		if waited := time.Since(pingedAt); w.silence() >= waited {
			w.hasFired.Store(true)
			w.abort()
			return
		}
	}
}

// silence returns how long requests have waited for a byte of a response.
func (w *watchdog) silence() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending <= 0 {
		return 0
	}
	return time.Since(w.progressAt)
}

func (w *watchdog) beginRequest() {
	w.mu.Lock()
	w.pending++
	if w.pending == 1 {
		w.progressAt = time.Now()
	}
	w.mu.Unlock()
	w.requests.Add(1)
	await.Signal(w.sent)
}

func (w *watchdog) recordResponses(complete int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending -= complete
	w.progressAt = time.Now()
}

// requestWriter shows the requests of a session to its watchdog. The library makes one call at a time.
type requestWriter struct {
	io.WriteCloser
	watchdog *watchdog
	packets  packetCounter
}

func (w *requestWriter) Write(p []byte) (int, error) {
	begun, _ := w.packets.add(p)
	for range begun {
		w.watchdog.beginRequest()
	}
	return w.WriteCloser.Write(p)
}

// responseReader shows the responses of a session to its watchdog.
type responseReader struct {
	io.Reader
	watchdog *watchdog
	packets  packetCounter
}

func (r *responseReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 {
		_, ended := r.packets.add(p[:n])
		r.watchdog.recordResponses(ended)
	}
	return n, err
}

// packetCounter finds the boundaries in a stream of SFTP packets, each of which begins with its length.
type packetCounter struct {
	length [4]byte
	filled int   // the bytes of length that have passed
	rest   int64 // the bytes that the packet still has once length is filled
}

// add returns how many packets begin and end in the next bytes of the stream.
func (c *packetCounter) add(p []byte) (begun, ended int) {
	for len(p) > 0 {
		if c.filled == 0 {
			begun++
		}
		if c.filled < len(c.length) {
			n := copy(c.length[c.filled:], p)
			c.filled += n
			p = p[n:]
			c.rest = int64(binary.BigEndian.Uint32(c.length[:]))
		}
		n := min(c.rest, int64(len(p)))
		c.rest -= n
		p = p[n:]
		if c.filled == len(c.length) && c.rest == 0 {
			c.filled = 0
			ended++
		}
	}
	return begun, ended
}
