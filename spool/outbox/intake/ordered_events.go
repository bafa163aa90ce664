package intake

import (
	"slices"
	"sync"
	"time"
)

// evidence is how an ordered Finder learned of a file.
type evidence uint8

const (
	listed     evidence = iota // a listing found the file
	createdNew                 // the file was created, and may still be open
	writerDone                 // a writer closed the file
	renamedIn
)

// orderedEvent is the last event of a name.
type orderedEvent struct {
	name string
	at   time.Time
	eventID
}

// eventID identifies an event. The zero value is no event.
type eventID struct {
	serial uint64
	kind   evidence
}

// orderedEvents is a FIFO queue of events in which a later event of a name replaces an earlier one.
// A file therefore has the position of the event that completed it. As an exception, a close does not
// replace a rename: a child process of the producer may hold the file open a moment longer.
//
// On overflow the queue keeps its events, which are the earliest, and ignores all further events
// until reset is called. It is safe for concurrent use.
type orderedEvents struct {
	mu     sync.Mutex
	max    int                // of names
	fifo   []orderedEvent     // includes replaced events
	latest map[string]eventID // identifies each name's last event
	serial uint64
	lost   bool
}

// add records an event and reports whether the Finder should be woken.
func (q *orderedEvents) add(name string, kind evidence) bool {
	if isHidden(name) {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.lost || len(q.latest) >= q.max {
		q.lost = true
		return true
	}
	if kind == writerDone && q.latest[name].kind == renamedIn {
		return false
	}
	if len(q.fifo) >= 2*len(q.latest)+1024 {
		q.fifo = slices.DeleteFunc(q.fifo, func(e orderedEvent) bool { return q.latest[e.name] != e.eventID })
	}
	if q.latest == nil {
		q.latest = map[string]eventID{}
	}
	q.serial++
	q.latest[name] = eventID{q.serial, kind}
	q.fifo = append(q.fifo, orderedEvent{name, time.Now(), q.latest[name]})
	return true
}

// overflow records that the kernel dropped events.
func (q *orderedEvents) overflow() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lost = true
}

// next dequeues the first event. After an overflow a rename no longer shows that a file is complete,
// because the file may have been modified since.
func (q *orderedEvents) next() (orderedEvent, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.fifo) > 0 {
		e := q.fifo[0]
		q.fifo = q.fifo[1:]
		if q.latest[e.name] != e.eventID {
			continue // a later event has replaced it
		}
		delete(q.latest, e.name)
		if len(q.latest) == 0 {
			// releases the memory of a burst
			q.fifo = nil
			q.latest = nil
		}
		if q.lost && e.kind == renamedIn {
			e.kind = createdNew
		}
		return e, true
	}
	return orderedEvent{}, false
}

// reset discards all events and records new ones again. The caller must then list the directory.
func (q *orderedEvents) reset() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.fifo = nil
	q.latest = nil
	q.lost = false
}

// replaces reports whether a name has a queued event that replaces earlier evidence of the given kind.
func (q *orderedEvents) replaces(name string, kind evidence) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	last, queued := q.latest[name]
	return queued && (last.kind != writerDone || kind != renamedIn)
}

// state returns the number of queued names, and whether events have been lost.
func (q *orderedEvents) state() (queued int, lost bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.latest), q.lost
}
