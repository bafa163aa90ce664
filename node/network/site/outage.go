package site

import (
	"errors"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// An outage begins when at least minFailures polls have failed, one at every server, and the delay between
// them exceeds outageDelay. Until then a tunnel opens sooner by itself than after a successful poll.
const minFailures, outageDelay = 5, time.Second

// Outage decides from the polls of a client node whether any server is usable. During an outage the
// node sends only polls, so its traffic does not grow with its tunnels, queues and collectors. The zero value
// is ready to use. It is safe for concurrent use.
type Outage struct {
	mu    sync.Mutex
	run   failureRun
	cause error // nil unless there is an outage
}

// failureRun describes consecutive failures of polls that any other request would have had too.
type failureRun struct {
	count int
	kind  silence
}

// silence says how the servers of a failureRun have failed to respond.
type silence uint8

const (
	noSilence silence = iota // the run is empty, or the servers have only rejected the token
	offline                  // a server has accepted no connection
	aborted                  // a server has accepted a connection and not responded
)

// Err returns the last error of a server during an outage, and otherwise nil.
func (o *Outage) Err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.cause
}

// Record records a failed poll and the delay after it. servers is the number of servers that the polls visit in turn.
func (o *Outage) Record(err error, delay time.Duration, servers int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := &o.run
	kind := offline
	if dial.Connected(err) {
		kind = aborted
	}
	o.cause = nil
	switch {
	case errors.Is(err, httpapi.ErrNoToken): // another server would accept the token only if their clocks differed
	case !IsSilence(err) && !errors.Is(err, httpapi.ErrNoNode): // the server may still accept other requests
		*r = failureRun{}
		return
	case r.kind != noSilence && r.kind != kind:
		// The long delay after a failed handshake would keep the tunnel to the other server closed too.
		*r = failureRun{kind: kind}
	default:
		r.kind = kind
	}
	r.count++
	if r.count >= max(servers, minFailures) && delay > outageDelay {
		o.cause = err
	}
}

// Reset ends an outage, after a successful poll or a reload.
func (o *Outage) Reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.run = failureRun{}
	o.cause = nil
}
