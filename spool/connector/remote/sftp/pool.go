package sftp

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// conn is an SSH connection with one SFTP session.
type conn struct {
	*sftp.Client
	ssh      *ssh.Client
	tcp      net.Conn
	watchdog *watchdog
	usedAt   time.Time
	isBroken bool // it must not be used again, usually because a request got no valid response
}

// abort closes the socket, which ends all requests and goroutines of the connection.
func (c *conn) abort() { _ = c.tcp.Close() }

func (c *conn) isProFTPD() bool { return bytes.Contains(c.ssh.ServerVersion(), []byte("mod_sftp")) }

// ping reports whether the SSH server responds. Any response to the request will do.
func (c *conn) ping() bool {
	_, _, err := c.ssh.SendRequest("keepalive@openssh.com", true, nil)
	return err == nil
}

// isAlive is ping for a connection whose session has failed. It closes a connection that takes too long.
func (c *conn) isAlive() bool {
	defer time.AfterFunc(remote.ConnectTimeout, c.abort).Stop()
	return c.ping()
}

// checkResponse marks the connection as broken after a request whose error the caller otherwise ignores.
func (c *conn) checkResponse(err error) {
	if err != nil && !isResponse(err) {
		c.isBroken = true
	}
}

// farewell closes the connection, and returns the server's disconnect if it has sent one.
func (c *conn) farewell() (d disconnect, ok bool) {
	c.abort()
	return parseDisconnect(c.ssh.Wait())
}

const (
	// maxIdle is how long an unused connection stays open. The account may allow only one login at a
	// time. A caller that returns sooner keeps the connection, so there are at most six logins a minute.
	maxIdle = 10 * time.Second
	// limitTime is how long a pool assumes that the server accepts no further connection.
	limitTime = 10 * time.Minute
)

// pool gives each delivery its own connection, because a server handles the requests of a session one
// at a time. If the server refuses a further connection, deliveries share the existing ones.
type pool struct {
	dial func(context.Context) (*conn, error)
	// rejection is the failure of the last login, if the server may ban a client that repeats it.
	rejection atomic.Pointer[remote.Failure]

	mu           sync.Mutex
	idle         []*conn     // the longest idle first
	logout       *time.Timer // calls closeExpired; nil before the first put
	inUse        int
	isDialing    bool          // one login at a time; servers limit unauthenticated connections
	limitedUntil time.Time     // no connection is opened before it, unless none is in use
	changed      chan struct{} // closed when a waiter should look again; may be nil
}

// get returns an idle connection, opens one, or waits for one.
func (p *pool) get(ctx context.Context) (*conn, error) {
	for {
		c, wait := p.reserve()
		if c != nil {
			return c, nil
		}
		if wait == nil {
			if c, err := p.open(ctx); c != nil || err != nil {
				return c, err
			}
			continue
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// reserve returns an idle connection or a channel to wait for. If it returns neither, the caller must call open.
func (p *pool) reserve() (*conn, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		c := p.idle[last]
		p.idle = p.idle[:last]
		p.inUse++
		return c, nil
	}
	if !p.isDialing && (p.inUse == 0 || time.Now().After(p.limitedUntil)) {
		p.isDialing = true
		return nil, nil
	}
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return nil, p.changed
}

// open opens a connection. It returns nil and no error if that fails while other connections exist.
func (p *pool) open(ctx context.Context) (*conn, error) {
	c, err := p.dialUnlessRejected(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.wakeLocked()
	p.isDialing = false
	switch {
	case err == nil:
		p.inUse++
	case p.inUse+len(p.idle) > 0 && ctx.Err() == nil:
		p.limitedUntil = time.Now().Add(limitTime)
		err = nil
		p.forgetRejection() // a limit can look like wrong credentials, and must not block the login after a logout
	}
	return c, err
}

// dialUnlessRejected repeats a rejected login only after forgetRejection or with other credentials.
// Otherwise each parallel delivery would count as a failed login.
func (p *pool) dialUnlessRejected(ctx context.Context) (*conn, error) {
	if last := p.rejection.Load(); last != nil && !last.CredentialsChanged() {
		return nil, last
	}
	c, err := p.dial(ctx)
	if f, ok := errors.AsType[*remote.Failure](err); ok && f.CredentialsChanged != nil {
		p.rejection.Store(f)
	} else {
		p.forgetRejection()
	}
	return c, err
}

func (p *pool) forgetRejection() { p.rejection.Store(nil) }

// put returns a connection to the pool. If it is broken, the idle ones probably are too.
func (p *pool) put(c *conn, works bool) {
	if !works {
		c.abort()
		p.closeIdle()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inUse--
	if works {
		c.usedAt = time.Now()
		p.idle = append(p.idle, c)
	}
	p.closeExpiredLocked()
	p.wakeLocked()
}

func (p *pool) closeExpired() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closeExpiredLocked()
}

// closeExpiredLocked closes the connections that have been idle for maxIdle, and sets the timer for the next one.
func (p *pool) closeExpiredLocked() {
	for len(p.idle) > 0 && time.Since(p.idle[0].usedAt) >= maxIdle {
		p.idle[0].abort()
		p.idle = p.idle[1:]
	}
	if p.logout != nil {
		p.logout.Stop()
	}
	if len(p.idle) > 0 {
		p.logout = time.AfterFunc(maxIdle-time.Since(p.idle[0].usedAt), p.closeExpired)
	}
}

// closeIdle closes the idle connections and forgets the server's limit.
func (p *pool) closeIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.idle {
		c.abort()
	}
	p.idle = nil
	p.limitedUntil = time.Time{}
	p.closeExpiredLocked() // stops the timer
}

func (p *pool) wakeLocked() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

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
