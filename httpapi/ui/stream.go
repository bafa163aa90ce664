package ui

import (
	"fmt"
	"net/http"
	"time"
)

const (
	// keepAlive is how often a stream says that it is there: a comment for proxies
	// that cut quiet connections, and an event for the page, which cannot see
	// comments and has no other way to tell a quiet relay from a cut wire.
	keepAlive = 2 * time.Second
	// writeStall is how long a viewer may take to take one message.
	writeTimeout = 5 * time.Second
)

// events answers GET events: pictures as they come, until the viewer goes, is too
// slow, or the watcher closes.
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
	h.Set("X-Accel-Buffering", "no") // a proxy would hold pictures back to fill its buffer
	out := http.NewResponseController(rw)
	tick := time.NewTicker(keepAlive)
	defer tick.Stop()
	message := []byte(": the relay, drawn again whenever it looks different\n\n")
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

// picture answers GET picture: the relay as it is now, asked for this once if
// nobody else watches.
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
		_, _ = rw.Write(p) // shared with other viewers, so nothing is appended
	}
}

// unavailable refuses a viewer in words.
func unavailable(rw http.ResponseWriter, err error) {
	rw.Header().Set("Retry-After", "1")
	http.Error(rw, err.Error(), http.StatusServiceUnavailable)
}
