package node

import (
	"errors"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A system call on a hung disk cannot be interrupted. The node therefore accesses each outbox and
// inbox in a separate goroutine, and stops waiting for that goroutine after a timeout.
const (
	// stallTime is how long a disk operation may take before its outbox or inbox is stuck.
	stallTime = 20 * time.Second
	// openWait is how long a start waits for an outbox or inbox to open.
	openWait = 10 * time.Second
	// checkWait is how long the periodic check waits for one outbox or inbox.
	checkWait = 2 * time.Second
)

var errStalled = errors.New("its disk does not respond")

// diskTask runs one function at a time in the background. The zero value is ready to use. Safe for
// concurrent use.
type diskTask struct {
	mu   sync.Mutex    // held while a caller waits
	done chan struct{} // closed when the last function has returned; nil before the first
}

// run calls fn in a new goroutine and reports whether it returned within timeout. If the previous
// function has timed out and is still running, run returns false without calling fn.
func (t *diskTask) run(timeout time.Duration, fn func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.done != nil && !closedBy(t.done, time.Now()) {
		return false
	}
	t.done = background(fn)
	return closedBy(t.done, time.Now().Add(timeout))
}

// background calls fn in a new goroutine, and returns a channel that is closed when fn returns.
func background(fn func()) chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		fn()
	}()
	return done
}

// closedBy waits until done is closed or the deadline has passed, and reports whether done is closed.
func closedBy(done <-chan struct{}, deadline time.Time) bool {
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

// isStalled reports whether a disk operation has been running for stallTime.
func isStalled(m *disk.Monitor) bool { return m.Stalled(time.Now()) >= stallTime }

// unlessStalled returns the result of fn. It returns errStalled instead when m reports a stall, and
// leaves fn running.
func unlessStalled(m *disk.Monitor, fn func() error) error {
	var err error
	done := background(func() { err = fn() })
	for !closedBy(done, time.Now().Add(time.Second)) {
		if isStalled(m) {
			return errStalled
		}
	}
	return err
}
