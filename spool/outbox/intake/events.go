package intake

import (
	"maps"
	"strings"
	"sync"
)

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

// writerState is what is known about the writers of a file.
type writerState int

const (
	untracked writerState = iota // there is no evidence
	uncertain                    // the file is open or was changed, but not provably by a current writer
	writing                      // a process has the file open for writing
	closed                       // no known writer has the file open
)

// fileEvent is a file system event that affects a writerState.
type fileEvent int

const (
	created fileEvent = iota
	opened
	modified
	closedByReader
	closedByWriter
	removed
)

// openFiles derives the writers of files from file system events, for outboxes in which leases
// may not work. It sees only the processes of this host. Safe for concurrent use.
type openFiles struct {
	mu     sync.Mutex
	max    int // files beyond this number are untracked
	files  map[string]openFile
	moving struct { // the file between the two events of a rename
		cookie uint32
		file   openFile
	}
}

// openFile summarizes the events of one file. An open event does not say whether the process
// writes. The kernel merges consecutive equal events, so opens may be too low or too high.
type openFile struct {
	opens    int  // open events without a close event
	created  bool // no writer has closed the file since it was created or linked
	modified bool // no writer has closed the file since it was last written
}

func (o *openFiles) record(name string, event fileEvent) {
	o.mu.Lock()
	defer o.mu.Unlock()
	file, tracked := o.files[name]
	mayBeReader := event == opened || event == closedByReader
	if !tracked && (mayBeReader || len(o.files) >= o.max) {
		return
	}
	switch event {
	case created:
		file = openFile{created: true}
	case opened:
		file.opens++
	case modified:
		file.modified = true
	case closedByReader:
		file.opens = max(0, file.opens-1)
	case closedByWriter:
		file = openFile{opens: max(0, file.opens-1)}
	case removed:
		delete(o.files, name)
		return
	}
	o.files[name] = file
}

// movedFrom and movedTo carry a file's state across a rename. The cookie pairs the two events.
func (o *openFiles) movedFrom(name string, cookie uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if file, tracked := o.files[name]; tracked {
		o.moving.cookie = cookie
		o.moving.file = file
		delete(o.files, name)
	}
}

func (o *openFiles) movedTo(name string, cookie uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.files, name)
	if cookie != 0 && cookie == o.moving.cookie {
		o.files[name] = o.moving.file
	}
}

// forgetBelow stops tracking the files whose paths begin with prefix.
func (o *openFiles) forgetBelow(prefix string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.files, func(name string, _ openFile) bool { return strings.HasPrefix(name, prefix) })
}

// state returns untracked if o is nil.
func (o *openFiles) state(name string) writerState {
	if o == nil {
		return untracked
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch file, tracked := o.files[name]; {
	case !tracked:
		return untracked
	case file.opens > 0 && (file.created || file.modified):
		return writing
	case file.opens > 0 || file.modified:
		return uncertain
	}
	return closed
}
