package page

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
)

const (
	// Kept is the number of reports in the chart.
	Kept = 100
	// maxViewers limits the number of concurrent streams.
	maxViewers = 64
	// maxAhead is how far a report's time may be ahead of the local clock.
	maxAhead = time.Minute

	keepAlive    = 10 * time.Second // idle time after which the events are repeated
	writeTimeout = 5 * time.Second  // limit for one write to a viewer
)

// Points stores the last [Kept] reports and streams them to viewers. Create it with [NewPoints].
// It is safe for concurrent use, and Add never waits for a viewer.
type Points struct {
	viewers chan struct{} // semaphore with one element per stream

	mu      sync.Mutex
	reports []Report      // sorted by order, at most Kept
	last    time.Time     // arrival of the last report; zero before the first
	changed chan struct{} // closed when a report is added
}

// NewPoints returns an empty list. It starts nothing.
func NewPoints() *Points {
	return &Points{viewers: make(chan struct{}, maxViewers), changed: make(chan struct{})}
}

// Add inserts a report in time order and reports whether it was added. It ignores a duplicate, a
// report that is older than all reports in a full list, a report more than a minute in the future,
// and a report that cannot be encoded as JSON.
func (p *Points) Add(r Report) bool { return p.add(r, time.Now()) }

func (p *Points) add(r Report, now time.Time) bool {
	isAhead := func(r Report) bool { return r.Time.After(now.Add(maxAhead)) }
	isSame := func(other Report) bool { return other.Host == r.Host && other.Seq == r.Seq }
	r.Time = r.Time.UTC()
	_, err := json.Marshal(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	// After the clock is set back, reports from the future would displace new reports.
	p.reports = slices.DeleteFunc(p.reports, isAhead)
	at, _ := slices.BinarySearchFunc(p.reports, r, order)
	isTooOld := at == 0 && len(p.reports) == Kept
	if err != nil || isAhead(r) || isTooOld || slices.ContainsFunc(p.reports, isSame) {
		return false
	}
	p.reports = slices.Insert(p.reports, at, r)
	p.reports = p.reports[max(0, len(p.reports)-Kept):]
	p.last = now
	close(p.changed)
	p.changed = make(chan struct{})
	return true
}

// message returns the current events, and a channel that is closed when a report is added.
func (p *Points) message() ([]byte, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	silent := -1.0
	if !p.last.IsZero() {
		silent = now.Sub(p.last).Seconds()
	}
	reports, err := json.Marshal(append([]Report{}, p.reports...))
	if err != nil {
		panic("page: " + err.Error()) // Add rejects reports that cannot be encoded
	}
	return fmt.Appendf(nil, "event: clock\ndata: {\"now\":%q,\"silent_s\":%.3f}\n\nevent: points\ndata: %s\n\n",
		now.UTC().Format(time.RFC3339Nano), silent, reports), p.changed
}

// ServeHTTP streams the events that the package comment describes, until the viewer disconnects or
// is too slow. It responds with 503 if there are too many viewers.
func (p *Points) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	select {
	case p.viewers <- struct{}{}:
		defer func() { <-p.viewers }()
	default:
		w.Header().Set("Retry-After", "1")
		http.Error(w, "too many viewers; retry later", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // disable buffering in proxies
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
		if !await.SleepOrWake(r.Context(), keepAlive, changed) {
			return
		}
	}
}
