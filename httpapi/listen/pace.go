package listen

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// PacedBody is a request body that must arrive at a minimum rate of quota bytes per interval. Only
// time spent waiting for the peer counts, so a slow local disk has no effect. Early data earns no
// credit: a stalled peer is disconnected after one interval, however fast it was before.
//
// PacedBody uses read deadlines on the connection. net/http clears them when the body ends, so that
// it can detect a disconnect while the file is published.
type PacedBody struct {
	r        io.Reader
	rc       *http.ResponseController
	interval time.Duration
	quota    int64

	left  time.Duration // time remaining in this interval
	got   int64         // bytes in this interval
	ended bool          // nothing is left to read

	mu           sync.Mutex // guards the fields below
	waitingSince time.Time  // start of the read in progress; zero if there is none
	interrupted  bool
}

// PaceBody wraps the body of r, whose response is w, and requires quota bytes in each interval.
func PaceBody(w http.ResponseWriter, r *http.Request, interval time.Duration, quota int64) *PacedBody {
	return &PacedBody{
		r:        r.Body,
		rc:       http.NewResponseController(w),
		interval: interval,
		quota:    quota,
		left:     interval,
		ended:    r.Body == nil || r.Body == http.NoBody,
	}
}

// Read reads from the body. It returns ErrTooSlow if the peer falls below the minimum rate.
func (b *PacedBody) Read(p []byte) (int, error) {
	if b.ended {
		return 0, io.EOF
	}
	start := time.Now()
	if !b.setWaiting(start) {
		return 0, httpapi.ErrTooSlow
	}
	n, err := b.r.Read(p)
	b.setWaiting(time.Time{})
	b.left -= time.Since(start)
	b.got += int64(n)
	if b.got >= b.quota {
		b.got = 0
		b.left = b.interval
	}
	switch {
	case errors.Is(err, io.EOF):
		b.ended = true
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = httpapi.ErrTooSlow
	}
	return n, err
}

// Interrupt makes the body fail with ErrTooSlow if a read has been waiting for at least the given
// time. It reports whether the body has been interrupted. Any goroutine may call it.
func (b *PacedBody) Interrupt(after time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.waitingSince.IsZero() && time.Since(b.waitingSince) >= after {
		b.interrupted = true
		b.deadline(time.Unix(1, 0))
	}
	return b.interrupted
}

// GiveUp limits how long net/http drains the rest of the body before it responds. Without it, a
// peer that sends nothing would block the response and hold the connection forever.
func (b *PacedBody) GiveUp() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.ended && !b.interrupted {
		b.deadline(time.Now().Add(b.left))
	}
}

// setWaiting records the start of a read and sets its deadline. The zero time records its end.
// setWaiting returns false if the body has been interrupted.
func (b *PacedBody) setWaiting(since time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.interrupted {
		since = time.Time{}
	}
	b.waitingSince = since
	if !since.IsZero() {
		b.deadline(since.Add(b.left))
	}
	return !b.interrupted
}

func (b *PacedBody) deadline(t time.Time) {
	_ = b.rc.SetReadDeadline(t) // a closed connection fails at the next read
}
