package network

import (
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

const (
	// keepOpenInterval is a heartbeat interval that keeps the connection open. An older member closes an
	// idle connection after a minute.
	keepOpenInterval = 50 * time.Second
	// handshakeCost is the traffic of a TLS handshake, as a multiple of the traffic of one heartbeat. From
	// a heartbeat interval of handshakeCost*keepOpenInterval, it is cheaper to let the connection close.
	handshakeCost = 5
)

// heartbeats lets the long poll of a client node carry the heartbeats of its collectors, which costs
// a few bytes instead of a second connection and a request for each collector. A registrar sends a
// heartbeat itself whenever the poll does not, for example because the server is too old. Safe for
// concurrent use.
type heartbeats struct {
	interval  time.Duration // network.heartbeat
	keepAlive dial.KeepAlive

	mu      sync.Mutex
	by      map[fsm.CollectorID]*heartbeat // the registered collectors
	carried bool                           // the server accepts heartbeats in a poll
	delay   time.Duration                  // recent peak of the time that a request spends on the link
}

// heartbeat is the state of one registered collector. heartbeats.mu guards the times.
type heartbeat struct {
	isListed       func(fsm.Table) bool // reports whether a table has the current registration
	onRejected     func()
	sent, previous time.Time // the last two heartbeats
}

func newHeartbeats(interval time.Duration) *heartbeats {
	return &heartbeats{interval: interval, by: map[fsm.CollectorID]*heartbeat{}}
}

// add offers the heartbeats of a collector that has just been registered to the poll, until remove
// is called. onRejected must not block.
func (h *heartbeats) add(id fsm.CollectorID, isListed func(fsm.Table) bool, onRejected func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.by[id] = &heartbeat{isListed: isListed, onRejected: onRejected, sent: time.Now()}
}

func (h *heartbeats) remove(id fsm.CollectorID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.by, id)
}

// untilOverdue returns the time until the registrar must send a collector's heartbeat itself.
func (h *heartbeats) untilOverdue(id fsm.CollectorID) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	limit := h.interval
	if h.carried {
		limit = h.announcedLocked() * 3 / 2 // the next poll starts a little after the interval
	} else if limit < handshakeCost*keepOpenInterval {
		limit = min(limit, keepOpenInterval)
	}
	return limit - time.Since(h.by[id].sent)
}

// announced returns the interval to announce to the network. It includes the delay of the link, so
// that a slow or busy link does not make a collector absent.
func (h *heartbeats) announced() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.announcedLocked()
}

func (h *heartbeats) announcedLocked() time.Duration {
	return min(h.interval+h.delay.Truncate(time.Second), max(h.interval, noBeat/2))
}

// recordDelay records how long a successful request spent on the link. A peak is forgotten slowly,
// because the link's queue may fill again.
func (h *heartbeats) recordDelay(d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.delay = max(d, h.delay-h.delay/8)
}

// attach adds the heartbeats that are due to a poll, and shortens the poll so that it ends when the
// next ones are due. Heartbeats are due after half their interval, so frequent changes of the table
// do not multiply them.
func (h *heartbeats) attach(w *httpapi.Watch, table fsm.Table) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.carried = w.Tag != ""; !h.carried {
		return
	}
	now := time.Now()
	for id, beat := range h.by {
		if now.Sub(beat.sent) >= h.interval/2 {
			if len(w.Alive) == httpapi.MaxWatchHeartbeats || !beat.isListed(table) {
				continue
			}
			w.Alive = append(w.Alive, string(id))
			beat.sent, beat.previous = now, beat.sent
		}
		w.Wait = min(w.Wait, (h.interval - now.Sub(beat.sent)).Round(time.Second/10))
	}
	slices.Sort(w.Alive)
	w.Every = h.announcedLocked()
}

// failed records that the heartbeats of a poll may not have arrived, so the next poll repeats them.
// If the server rejected the poll, the registrars register again and thereby learn the reason.
func (h *heartbeats) failed(w httpapi.Watch, rejected bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, id := range w.Alive {
		beat := h.by[fsm.CollectorID(id)]
		if beat == nil || beat.previous.IsZero() { // the registrar has acted in the meantime
			continue
		}
		beat.sent = beat.previous
		if rejected {
			beat.onRejected()
		}
	}
}
