package site

import (
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// maxAnnounced limits an interval that includes delays. Members take 24 hours to mean no heartbeats.
const maxAnnounced = 12 * time.Hour

// Heartbeats lets the long poll of a client node carry the heartbeats of its collectors, which costs
// a few bytes instead of a second connection and a request for each collector. A registrar sends a
// heartbeat itself whenever the poll does not, for example because the server has rejected it. Safe for
// concurrent use.
type Heartbeats struct {
	interval  time.Duration // network.heartbeat
	keepAlive dial.KeepAlive

	mu      sync.Mutex
	by      map[fsm.CollectorID]*heartbeat // the registered collectors
	carried bool                           // the server accepts heartbeats in a poll
	delay   time.Duration                  // recent peak of the time that a request spends on the link
}

// heartbeat is the state of one registered collector. Heartbeats.mu guards the times.
type heartbeat struct {
	isListed       func(fsm.Table) bool // reports whether a table has the current registration
	onRejected     func()
	sent, previous time.Time // the last two heartbeats
}

// NewHeartbeats returns the heartbeats of a node with the given network.heartbeat.
func NewHeartbeats(interval time.Duration) *Heartbeats {
	return &Heartbeats{interval: interval, by: map[fsm.CollectorID]*heartbeat{}}
}

// KeepAlive returns how long the connections of the node may stay idle.
func (h *Heartbeats) KeepAlive() *dial.KeepAlive { return &h.keepAlive }

// Add offers the heartbeats of a collector that has just been registered to the poll, until Remove
// is called. onRejected must not block.
func (h *Heartbeats) Add(id fsm.CollectorID, isListed func(fsm.Table) bool, onRejected func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.by[id] = &heartbeat{isListed: isListed, onRejected: onRejected, sent: time.Now()}
}

// Remove withdraws the heartbeats of a collector from the poll.
func (h *Heartbeats) Remove(id fsm.CollectorID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.by, id)
}

// UntilOverdue returns the time until the registrar must send a collector's heartbeat itself.
func (h *Heartbeats) UntilOverdue(id fsm.CollectorID) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	limit := h.interval
	if h.carried {
		limit = h.announcedLocked() * 3 / 2 // the next poll starts a little after the interval
	}
	return limit - time.Since(h.by[id].sent)
}

// Announced returns the interval to announce to the network. It includes the delay of the link, so
// that a slow or busy link does not make a collector absent.
func (h *Heartbeats) Announced() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.announcedLocked()
}

func (h *Heartbeats) announcedLocked() time.Duration {
	return min(h.interval+h.delay.Truncate(time.Second), max(h.interval, maxAnnounced))
}

// RecordDelay records how long a successful request spent on the link. A peak is forgotten slowly,
// because the link's queue may fill again.
func (h *Heartbeats) RecordDelay(d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.delay = max(d, h.delay-h.delay/8)
}

// Attach adds the heartbeats that are due to a poll, and shortens the poll so that it ends when the
// next ones are due. Heartbeats are due after half their interval, so frequent changes of the table
// do not multiply them.
func (h *Heartbeats) Attach(w *httpapi.Watch, table fsm.Table) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.carried = w.Tag != ""
	if !h.carried {
		return
	}
	now := time.Now()
	for id, beat := range h.by {
		if now.Sub(beat.sent) >= h.interval/2 {
			if len(w.Alive) == httpapi.MaxWatchHeartbeats || !beat.isListed(table) {
				continue
			}
			w.Alive = append(w.Alive, string(id))
			beat.previous = beat.sent
			beat.sent = now
		}
		w.Wait = min(w.Wait, (h.interval - now.Sub(beat.sent)).Round(time.Second/10))
	}
	slices.Sort(w.Alive)
	w.Every = h.announcedLocked()
}

// Failed records that the heartbeats of a poll may not have arrived, so the next poll repeats them.
// If the server rejected the poll, the registrars register again and thereby learn the reason.
func (h *Heartbeats) Failed(w httpapi.Watch, rejected bool) {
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
