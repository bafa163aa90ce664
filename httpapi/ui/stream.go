package ui

import (
	"fmt"
	"net/http"
	"time"
)

const (
	// keepAlive is the interval between heartbeats. A heartbeat has a comment, for proxies that
	// close idle connections, and an event. The page cannot see comments, and needs the event to
	// distinguish an idle relay from a broken connection.
	keepAlive = 2 * time.Second
	// writeTimeout limits one write to a viewer.
	writeTimeout = 5 * time.Second
)

// events handles GET events. It streams pictures until the viewer disconnects or is too slow, or
// the watcher closes.
func (w *Watcher) events(rw http.ResponseWriter, r *http.Request) {
	v, err := w.subscribe()
	if err != nil {
		unavailable(rw, err)
		return
	}
	defer w.unsubscribe(v)
	h := rw.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // disable buffering in proxies
	out := http.NewResponseController(rw)
	tick := time.NewTicker(keepAlive)
	defer tick.Stop()
	message := []byte(": a picture follows whenever the relay changes\n\n")
	for {
		_ = out.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := rw.Write(message); err != nil {
			return
		}
		if err := out.Flush(); err != nil {
			return
		}
		select {
		case <-r.Context().Done():
			return
		case <-w.closed:
			return
		case p := <-v.pictures:
			message = fmt.Appendf(nil, "data: %s\n\n", p)
		case <-tick.C:
			message = []byte(": keep-alive\nevent: alive\ndata: {}\n\n")
		}
	}
}

// picture handles GET picture. If there is no other viewer, it polls the nodes for this request.
func (w *Watcher) picture(rw http.ResponseWriter, r *http.Request) {
	v, err := w.subscribe()
	if err != nil {
		unavailable(rw, err)
		return
	}
	defer w.unsubscribe(v)
	select {
	case <-r.Context().Done():
	case <-w.closed:
		unavailable(rw, ErrClosed)
	case p := <-v.pictures:
		rw.Header().Set("Content-Type", "application/json")
		rw.Header().Set("Cache-Control", "no-store")
		_, _ = rw.Write(p) // p is shared with other viewers and must not be modified
	}
}

// unavailable rejects a request with status 503 and the text of err.
func unavailable(rw http.ResponseWriter, err error) {
	rw.Header().Set("Retry-After", "1")
	http.Error(rw, err.Error(), http.StatusServiceUnavailable)
}
