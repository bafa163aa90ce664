package listen

import (
	"errors"
	"io"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// slowPeer is a connection for use in a synctest bubble. Each read takes the duration in the field
// "wait" and returns n bytes, unless the deadline expires first.
type slowPeer struct {
	http.ResponseWriter
	deadline time.Time
	wait     time.Duration
	n        int
	err      error
}

func (p *slowPeer) SetReadDeadline(t time.Time) error {
	p.deadline = t
	return nil
}

func (p *slowPeer) Read(b []byte) (int, error) {
	if left := time.Until(p.deadline); left < p.wait {
		time.Sleep(left)
		return 0, os.ErrDeadlineExceeded
	}
	time.Sleep(p.wait)
	return min(p.n, len(b)), p.err
}

func (p *slowPeer) Close() error { return nil }

// paced requires 10 bytes per 10 seconds.
func paced(p *slowPeer) *PacedBody {
	return PaceBody(p, &http.Request{Body: p}, 10*time.Second, 10)
}

func TestPaceAcceptsMinimumRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &slowPeer{wait: time.Second, n: 1}
		b := paced(p)
		for i := range 100 {
			if n, err := b.Read(make([]byte, 8)); n != 1 || err != nil {
				t.Fatalf("read %d: %d, %v", i, n, err)
			}
		}
	})
}

func TestPaceFailsBelowMinimumRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		b := paced(&slowPeer{wait: 1100 * time.Millisecond, n: 1})
		var err error
		for err == nil {
			_, err = b.Read(make([]byte, 8))
		}
		if !errors.Is(err, httpapi.ErrTooSlow) || time.Since(start) != 10*time.Second {
			t.Errorf("%v after %v", err, time.Since(start))
		}
	})
}

// A fast start earns no credit for a later stall.
func TestPaceFailsStallAfterOneInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &slowPeer{n: 1 << 20}
		b := paced(p)
		for range 10 {
			if _, err := b.Read(make([]byte, 1<<20)); err != nil {
				t.Fatal(err)
			}
		}
		p.wait = time.Hour
		start := time.Now()
		if _, err := b.Read(make([]byte, 8)); !errors.Is(err, httpapi.ErrTooSlow) || time.Since(start) != 10*time.Second {
			t.Errorf("%v after %v", err, time.Since(start))
		}
	})
}

// A slow local disk must not disconnect the sender.
func TestPaceIgnoresLocalDelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := paced(&slowPeer{wait: time.Second, n: 1})
		for i := range 30 {
			if _, err := b.Read(make([]byte, 8)); err != nil {
				t.Fatalf("read %d: %v", i, err)
			}
			time.Sleep(time.Minute) // simulates a slow disk
		}
	})
}

func TestPaceAfterTheBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &slowPeer{err: io.EOF}
		b := paced(p)
		b.GiveUp()
		if time.Until(p.deadline) != 10*time.Second {
			t.Errorf("the deadline for draining the body is in %v, want 10s", time.Until(p.deadline))
		}
		for range 2 {
			if _, err := b.Read(make([]byte, 8)); !errors.Is(err, io.EOF) {
				t.Error(err)
			}
		}
		p.deadline = time.Time{} // as net/http does at the end of a body
		if b.GiveUp(); !p.deadline.IsZero() {
			t.Error("GiveUp set a deadline after the end of the body")
		}
	})
}
