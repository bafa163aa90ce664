package sftp

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"

	"github.com/bucket-relay/bucket-relay/spool/remote"
)

// conn is an SSH connection with one SFTP session.
type conn struct {
	*sftp.Client
	ssh      *ssh.Client
	tcp      net.Conn
	usedAt   time.Time
	isBroken bool // a request got no valid response
}

// abort closes the socket, which ends all requests and goroutines of the connection.
func (c *conn) abort() { _ = c.tcp.Close() }

// isAlive reports whether the SSH server still responds. Any response to the request will do.
func (c *conn) isAlive() bool {
	_, _, err := c.ssh.SendRequest("keepalive@openssh.com", true, nil)
	return err == nil
}

// farewell closes the connection, and returns the server's disconnect if it has sent one.
func (c *conn) farewell() (d disconnect, ok bool) {
	c.abort()
	return parseDisconnect(c.ssh.Wait())
}

const (
	// maxIdle is how long an unused connection is trusted. Servers and firewalls drop idle connections.
	maxIdle = time.Minute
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
	idle         []*conn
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
	for len(p.idle) > 0 {
		c := p.idle[len(p.idle)-1]
		if p.idle = p.idle[:len(p.idle)-1]; time.Since(c.usedAt) < maxIdle {
			p.inUse++
			return c, nil
		}
		c.abort()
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
		p.limitedUntil, err = time.Now().Add(limitTime), nil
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
	if p.inUse--; works {
		c.usedAt, p.idle = time.Now(), append(p.idle, c)
	}
	p.wakeLocked()
}

// closeIdle closes the idle connections and forgets the server's limit.
func (p *pool) closeIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.idle {
		c.abort()
	}
	p.idle, p.limitedUntil = nil, time.Time{}
}

func (p *pool) wakeLocked() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}
