package diskguard

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// The limits for waiting on one outbox or inbox.
const (
	// StallTime is how long a disk operation may take before its outbox or inbox is stuck.
	StallTime = 20 * time.Second
	// OpenWait is how long a start waits for an outbox or inbox to open.
	OpenWait = 10 * time.Second
	// CheckWait is how long the periodic check waits for one outbox or inbox.
	CheckWait = 2 * time.Second
	// ReloadWait is how long a reload waits for an outbox or inbox to close or open. Canceled transfers
	// resume later.
	ReloadWait = 5 * time.Second
)

// ErrStalled is returned when a disk operation has been running for StallTime.
var ErrStalled = errors.New("the disk does not respond")

// Task runs one function at a time in the background. The zero value is ready to use. Safe for
// concurrent use.
type Task struct {
	mu   longlock.Mutex // held while a caller waits
	done chan struct{}  // closed when the last function has returned; nil before the first
}

// Run calls fn in a new goroutine and reports whether it returned within timeout. If the previous
// function has timed out and is still running, Run returns false without calling fn.
func (t *Task) Run(timeout time.Duration, fn func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.done != nil && !ClosedBy(t.done, time.Now()) {
		return false
	}
	t.done = Background(fn)
	return ClosedBy(t.done, time.Now().Add(timeout))
}

// Background calls fn in a new goroutine, and returns a channel that is closed when fn returns.
func Background(fn func()) chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		fn()
	}()
	return done
}

// ClosedBy waits until done is closed or the deadline has passed, and reports whether done is closed.
func ClosedBy(done <-chan struct{}, deadline time.Time) bool {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// IsStalled reports whether a disk operation has been running for StallTime.
func IsStalled(m *disk.Monitor) bool { return m.Stalled(time.Now()) >= StallTime }

// UnlessStalled returns the result of fn. It returns ErrStalled instead when m reports a stall, and
// leaves fn running.
func UnlessStalled(m *disk.Monitor, fn func() error) error {
	var err error
	done := Background(func() { err = fn() })
	for !ClosedBy(done, time.Now().Add(time.Second)) {
		if IsStalled(m) {
			return ErrStalled
		}
	}
	return err
}

// CloseAll closes outboxes or inboxes concurrently, so that each of them has until ctx ends to
// finish its requests.
func CloseAll[R interface{ Close(context.Context) error }](ctx context.Context, roles []R) error {
	errs := make([]error, len(roles))
	var wg sync.WaitGroup
	for i, r := range roles {
		wg.Go(func() { errs[i] = r.Close(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
