package sftp

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// handleLimit adapts a Source to a server that allows an account one open handle over all its connections. SFTP has
// no status for that, so the evidence is a call that fails beside others and succeeds alone.
type handleLimit struct {
	mu             sync.RWMutex // held exclusively by a call that runs alone
	started, ended atomic.Int64
	isLimited      atomic.Bool // reset by each listing
}

// share runs a call that may open a handle, and repeats it alone if the server may have had none left.
func (h *handleLimit) share(call func() error) error {
	if !h.isLimited.Load() {
		overlapped, err := h.runShared(call)
		f, ok := errors.AsType[*remote.Failure](err)
		mayLackHandle := ok && f.Cause == remote.ServerError && f.MayConcernFile && !errors.Is(err, remote.ErrOpened)
		if !overlapped || !mayLackHandle {
			return err
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	err := call()
	if err == nil {
		h.isLimited.Store(true)
	}
	return err
}

func (h *handleLimit) runShared(call func() error) (overlapped bool, err error) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	defer h.ended.Add(1)
	endedBefore := h.ended.Load()
	h.started.Add(1)
	err = call()
	return h.started.Load()-endedBefore > 1, err
}
