package delivery

import (
	"math"
	"sync"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
)

// OpenFiles is the budget of file descriptors for the batches of a process: a quarter of its
// open-file limit. It is safe for concurrent use.
type OpenFiles struct {
	mu   sync.Mutex // acquired after queue.mu
	free int        // may be negative, because each queue may always open a few files
}

// NewOpenFiles returns a budget for the process's open-file limit. A limit of 0 means unlimited.
func NewOpenFiles(limit int) *OpenFiles {
	if limit == 0 {
		limit = math.MaxInt
	}
	return &OpenFiles{free: limit / 4}
}

// reserve calls start with the number of free descriptors, and subtracts the descriptors of the
// resulting request. start must not block.
func (o *OpenFiles) reserve(start func(free int) (schedule.Request[*file], bool)) (schedule.Request[*file], bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	r, ok := start(o.free)
	o.free -= r.Descriptors
	return r, ok
}

// release returns the descriptors of a finished request.
func (o *OpenFiles) release(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.free += n
}
