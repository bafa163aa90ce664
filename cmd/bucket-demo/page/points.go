package page

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	// Kept is how many reports are kept for the chart.
	Kept = 100
	// maxViewers is how many may watch at the same time.
	maxViewers = 64
	// maxAhead is how far a report may be ahead of the clock here.
	maxAhead = time.Minute

	keepAlive    = 10 * time.Second // pause after which a viewer is told the same again
	writeTimeout = 5 * time.Second  // how long a viewer may take to take it
)

// Points keeps the last [Kept] reports, and tells those who watch whenever there is a new one. The
// zero value is not usable; see [NewPoints]. Every method may be called at any time from any
// goroutine; Add waits for no viewer.
type Points struct {
	viewers chan struct{} // has something of each

	mu      sync.Mutex
	reports []Report      // sorted by order, at most Kept
	last    time.Time     // when the last one came; zero before the first
	changed chan struct{} // closed with the next one
}

// NewPoints returns an empty list. It starts nothing.
func NewPoints() *Points {
	return &Points{viewers: make(chan struct{}, maxViewers), changed: make(chan struct{})}
}

// Add puts a report into its place by time. It reports whether it was new: one
// that is there already, older than all of a full list, or ahead of the clock by
// more than a minute, changes nothing, nor does one that JSON can't say.
func (p *Points) Add(r Report) bool { return p.add(r, time.Now()) }

func (p *Points) add(r Report, now time.Time) bool {
	isAhead := func(r Report) bool { return r.Time.After(now.Add(maxAhead)) }
	isSame := func(other Report) bool { return other.Host == r.Host && other.Seq == r.Seq }
	r.Time = r.Time.UTC()
	_, err := json.Marshal(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	// What came before the clock was set back would be the newest for as long as that.
	p.reports = slices.DeleteFunc(p.reports, isAhead)
	at, _ := slices.BinarySearchFunc(p.reports, r, order)
	if err != nil || isAhead(r) || slices.ContainsFunc(p.reports, isSame) || at == 0 && len(p.reports) == Kept {
		return false
	}
	p.reports = slices.Insert(p.reports, at, r)
	p.reports = p.reports[max(0, len(p.reports)-Kept):]
	p.last = now
	close(p.changed)
	p.changed = make(chan struct{})
	return true
}

// message is what a viewer is told now, and a channel that is closed when there is more to tell.
func (p *Points) message() ([]byte, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, silent := time.Now(), -1.0
	if !p.last.IsZero() {
		silent = now.Sub(p.last).Seconds()
	}
	reports, err := json.Marshal(append([]Report{}, p.reports...))
	if err != nil {
		panic("page: " + err.Error()) // only for reports that Add does not take
	}
	return fmt.Appendf(nil, "event: clock\ndata: {\"now\":%q,\"silent_s\":%.3f}\n\nevent: points\ndata: %s\n\n",
		now.UTC().Format(time.RFC3339Nano), silent, reports), p.changed
}

// ServeHTTP streams the reports as server-sent events, as the package says, until
// the viewer goes or is too slow. 503 when too many watch.
func (p *Points) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	select {
	case p.viewers <- struct{}{}:
		defer func() { <-p.viewers }()
	default:
		w.Header().Set("Retry-After", "1")
		http.Error(w, "too many watch already, come back later", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // a proxy would hold reports back to fill its buffer
	out := http.NewResponseController(w)
	for {
		message, changed := p.message()
		_ = out.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := w.Write(message); err != nil {
			return
		}
		if err := out.Flush(); err != nil {
			return
		}
		select {
		case <-r.Context().Done():
			return
		case <-changed:
		case <-time.After(keepAlive):
		}
	}
}
