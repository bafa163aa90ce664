package delivery

import (
	"math"
	"sync"
)

// openLeast is how many open files a batch may have when others have used up all. So no queue
// waits for another, and a collector that is silent holds up nobody else.
const openLeast = 16

// OpenFiles keeps the files that the batches of a process have open within a quarter of its limit.
// Safe for concurrent use.
type OpenFiles struct {
	mu   sync.Mutex // taken after that of a queue
	free int        // below 0 by openLeast for each queue at most
}

// NewOpenFiles takes the limit of the process; 0 for none.
func NewOpenFiles(limit int) *OpenFiles {
	if limit == 0 {
		limit = math.MaxInt
	}
	return &OpenFiles{free: limit / 4}
}

// reserve returns how many of the small files, from the first on, may begin, and counts them until
// release. With what it has under way, their queue holds no more than it leaves to the others: its
// collector may be slow.
func (o *OpenFiles) reserve(files []*delivery, underWay *traffic) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	most, open := (o.free-underWay.smallOpen)/2, 0
	if underWay.smallSending == 0 { // no batch will end and wake it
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

// release notes that a batch has ended.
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
