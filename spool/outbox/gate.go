package outbox

import (
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
)

// callGate keeps Close from closing a directory that a call is using. Calls may be nested.
type callGate struct {
	mu     sync.RWMutex // read-locked by each call, and write-locked only by close
	closed bool         // guarded by mu
}

// enter registers a call. It returns spool.ErrClosed once close has been called. After a nil error,
// the caller must call leave.
func (g *callGate) enter() error {
	if !g.mu.TryRLock() { // RLock would wait for close, which may be waiting for the enclosing call
		return spool.ErrClosed
	}
	if g.closed {
		g.mu.RUnlock()
		return spool.ErrClosed
	}
	return nil
}

func (g *callGate) leave() { g.mu.RUnlock() }

// close waits for the calls in progress. The first close then calls release.
func (g *callGate) close(release func() error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil
	}
	g.closed = true
	return release()
}
