package delivery

import (
	"math"
	"sync"
)

// openLeast is how many files a batch may open even when the shared budget is used up. Thus no queue
// waits for another, and an unresponsive collector blocks no other collector.
const openLeast = 16

// OpenFiles keeps the files that the batches of a process have open within a quarter of its limit.
// Safe for concurrent use.
type OpenFiles struct {
	mu   sync.Mutex // acquired after queue.mu
	free int        // may be negative by up to openLeast per queue
}

// NewOpenFiles returns a budget for the process's open-file limit. A limit of 0 means unlimited.
func NewOpenFiles(limit int) *OpenFiles {
	if limit == 0 {
		limit = math.MaxInt
	}
	return &OpenFiles{free: limit / 4}
}

// reserve returns how many of the leading files may be sent, and counts the open ones until release.
// Including its files in flight, a queue holds no more than it leaves for the other queues, because
// its collector may be slow.
func (o *OpenFiles) reserve(files []*delivery, underWay *traffic) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	most, open := (o.free-underWay.smallOpen)/2, 0
	if underWay.smallSending == 0 { // no batch in flight would wake the queue later
		most = max(most, openLeast)
	}
	for i, d := range files {
		if d.item.Size <= heldFile {
			continue
		}
		if open >= most {
			return i
		}
		open++
		o.free--
		d.reserved = true
	}
	return len(files)
}

// release returns the reservations of a finished batch.
func (o *OpenFiles) release(batch []*delivery) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, d := range batch {
		if d.reserved {
			d.reserved = false
			o.free++
		}
	}
}
