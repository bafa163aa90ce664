package network

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

const (
	minPause = 100 * time.Millisecond
	// shortPause is the longest pause of a member, and of any node early in an outage.
	shortPause = 5 * time.Second

	// The longest pauses of a client node, whose link may be metered. They depend on the cost of an
	// attempt, so that a day of attempts takes less than 1 MB.
	unreachablePause = time.Minute      // no connection: a few hundred bytes
	rejectedPause    = 30 * time.Minute // a TLS handshake and a request: about 8 KB
	// unavailablePause applies while the network has no leader. A new leader expects heartbeats soon.
	unavailablePause = 30 * time.Second

	// outageShare limits a pause beyond shortPause to this fraction of the time already waited, so a
	// short outage is noticed to be over quickly. rejectedShare replaces it after an expensive attempt.
	outageShare, rejectedShare = 10, 4
)

// backoff computes the pauses between failed attempts. The zero value is ready to use.
type backoff struct {
	failures int
	// waited sums the pauses separately for each limit that is passed to next. After a long time without a
	// link, one broken handshake therefore does not cause a long pause.
	waited map[time.Duration]time.Duration
}

// next counts a failure and returns the pause after it. The pause doubles up to shortPause, and then
// grows slowly up to limit.
func (b *backoff) next(limit time.Duration) time.Duration {
	if b.waited == nil {
		b.waited = map[time.Duration]time.Duration{}
	}
	grown := b.waited[limit] / outageShare
	if limit == rejectedPause {
		grown = b.waited[limit] / rejectedShare
	}
	pause := min(minPause<<min(b.failures, 16), max(shortPause, grown), limit)
	b.failures++
	b.waited[limit] += pause
	if pause > shortPause {
		pause += rand.N(pause / 8) // spreads the clients that lost the same server
	}
	return pause
}

// serverErrors is the error of a request that has failed at one server after another.
type serverErrors struct {
	error
	each []error
}

// Unwrap returns the joined errors.
func (e serverErrors) Unwrap() error { return e.error }

// unsentError is the reason why a request was not sent. Such an attempt costs no traffic.
type unsentError struct{ error }

// Unwrap returns the reason.
func (e unsentError) Unwrap() error { return e.error }

// pauseLimit returns the longest pause after a request has failed with err.
func pauseLimit(isClient bool, err error) time.Duration {
	all, several := errors.AsType[serverErrors](err)
	_, unsent := errors.AsType[unsentError](err)
	switch {
	case !isClient:
		return shortPause
	case errors.Is(err, httpapi.ErrConflict):
		return shortPause // a handover needs a recent claim; see handover.go
	case errors.Is(err, httpapi.ErrNoLeader), errors.Is(err, httpapi.ErrNoQuorum):
		return unavailablePause
	case several:
		var longest time.Duration // the next attempt tries all servers again
		for _, one := range all.each {
			longest = max(longest, pauseLimit(isClient, one))
		}
		return longest
	case unsent, isDialError(err):
		return unreachablePause
	}
	return rejectedPause
}

func isDialError(err error) bool {
	failed, ok := errors.AsType[*net.OpError](err)
	return ok && failed.Op == "dial"
}

// isSilence reports whether a request failed without any response from the server.
func isSilence(err error) bool {
	return isDialError(err) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// broadcast wakes all goroutines that wait for an event. A nil broadcast never fires. Safe for
// concurrent use.
type broadcast struct {
	mu    sync.Mutex
	fired chan struct{}
}

// next returns a channel that is closed at the next event.
func (b *broadcast) next() <-chan struct{} {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fired == nil {
		b.fired = make(chan struct{})
	}
	return b.fired
}

func (b *broadcast) fire() {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fired != nil {
		close(b.fired)
		b.fired = nil
	}
}

// Resumed returns a channel that is closed when failed requests are worth retrying at once: after a
// reload, and when a client node reaches a server after a failure.
func (n *Network) Resumed() <-chan struct{} { return n.resumed.next() }

// Reconnect ends all backoffs, and makes a client node request the table again with its current
// token. Call it after a reload.
func (n *Network) Reconnect() {
	if _, c := n.parts(); c != nil {
		c.follower.restart()
	}
	n.resumed.fire()
}

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) { sleepUnless(ctx, d, nil) }

// sleepUnless is like sleep, but also returns when wake is closed. It reports whether that happened.
func sleepUnless(ctx context.Context, d time.Duration, wake <-chan struct{}) (woken bool) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	case <-wake:
		return true
	}
	return false
}
