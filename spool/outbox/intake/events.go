package intake

import "sync"

// eventQueue is a FIFO queue of up to max names that have unprocessed events. On overflow it drops
// all names, and a pass over the directory finds the files instead. It is safe for concurrent use.
type eventQueue struct {
	mu        sync.Mutex
	max       int
	selection Selection
	moved     map[string]bool // whether the name's last event was a rename into the directory
	order     []string        // the names in moved, each once
	lost      bool            // names were dropped
}

// add records an event and reports whether the Finder should be woken.
func (q *eventQueue) add(name string, movedIn bool) bool {
	if q.selection.Hides(name) {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if _, known := q.moved[name]; !known {
		if len(q.moved) >= q.max {
			q.dropLocked()
			return true
		}
		q.order = append(q.order, name)
	}
	q.moved[name] = movedIn
	return true
}

// overflow records that the kernel dropped events.
func (q *eventQueue) overflow() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropLocked()
}

// dropLocked discards all names. After a lost event the others are unreliable, because a file may
// have been modified since it was renamed in.
func (q *eventQueue) dropLocked() {
	clear(q.moved)
	q.order = nil
	q.lost = true
}

// takeLost reports whether names were dropped, and clears the flag.
func (q *eventQueue) takeLost() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	lost := q.lost
	q.lost = false
	return lost
}

// next dequeues the first name.
func (q *eventQueue) next() (name string, movedIn, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.order) == 0 {
		return "", false, false
	}
	name = q.order[0]
	q.order = q.order[1:]
	if len(q.order) == 0 {
		q.order = nil // releases the backing array
	}
	movedIn = q.moved[name]
	delete(q.moved, name)
	return name, movedIn, true
}

// has reports whether a name is queued.
func (q *eventQueue) has(name string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, is := q.moved[name]
	return is
}

// len returns the number of queued names. Dropped names count as one until takeLost is called.
func (q *eventQueue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.lost {
		return len(q.order) + 1
	}
	return len(q.order)
}
