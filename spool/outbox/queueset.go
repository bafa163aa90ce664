package outbox

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
)

// queueSet holds the open directories below queues/ or below dead/. It is safe for concurrent use.
//
// A directory is opened at most once, and stays open until the outbox is closed or [Queue.Detach] ends it. A new
// directory is durable before its Queue is returned, because a power cut could otherwise lose it with its files.
type queueSet struct {
	parent   disk.Dir
	kind     queueKind
	reserve  *reserve // provides the space for a delivery queue on a full disk
	loans    *loan.Set
	newQueue queueMaker

	openMu sync.Mutex // held while a directory is opened; lock order: openMu before mu

	mu     sync.Mutex        // never held while the disk is used
	byName map[string]*Queue // guarded by mu
	size   atomic.Int64      // the length of byName
	opened atomic.Int64      // counts the additions to byName
}

// get returns the named queue, and creates it if necessary.
func (s *queueSet) get(name string) (*Queue, error) { return s.open(name, true) }

// open returns the named queue. Without create, it returns fs.ErrNotExist if the directory is missing.
func (s *queueSet) open(name string, create bool) (*Queue, error) {
	if q := s.lookup(name); q != nil {
		return q, nil
	}
	s.openMu.Lock()
	defer s.openMu.Unlock()
	if q := s.lookup(name); q != nil {
		return q, nil
	}
	d, err := s.openDir(name, create)
	if err != nil {
		return nil, err
	}
	view, err := s.loans.Wrap(d)
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	q := s.newQueue(name, view, s.kind)
	if create && s.kind == deliveryQueue { // load has opened all others, so this directory is new and empty
		q.scanned = true
		q.unsealed.scan = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byName[name] = q
	s.size.Add(1)
	s.opened.Add(1)
	return q, nil
}

func (s *queueSet) openDir(name string, create bool) (d disk.Dir, err error) {
	stored := storedQueueName(s.parent, name)
	if !create {
		return s.parent.Sub(stored, false)
	}
	if _, _, ok := CutQueueName(name); !ok {
		return nil, fmt.Errorf("%w: %q", ErrQueueName, name)
	}
	if listed, err := disk.NewTree(s.parent).ListedPath(stored); err != nil || listed != stored {
		return nil, cmp.Or(err, fmt.Errorf("%w: %q differs only in case from %q, and Windows ignores case", ErrQueueName, name, queueOfEntry(s.parent, listed)))
	}
	makeDir := func() (err error) {
		d, err = s.parent.Sub(stored, true)
		return err
	}
	if s.kind == deliveryQueue {
		err = s.reserve.retryIfFull(makeDir)
	} else {
		err = makeDir()
	}
	if err != nil {
		return nil, err
	}
	if err := s.parent.Sync(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (s *queueSet) lookup(name string) *Queue {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byName[name]
}

// all returns the open queues in unspecified order. It never waits for the disk.
func (s *queueSet) all() []*Queue {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(make([]*Queue, 0, len(s.byName)), maps.Values(s.byName))
}

// limitPerQueue divides a limit among the queues, but gives each at least an eighth.
func (s *queueSet) limitPerQueue(limit int) int {
	return max(1, limit/int(min(8, max(1, s.size.Load()))))
}

// itemLimitPerQueue is like limitPerQueue for Limits.Items. An item only saves system calls, so the queues
// together get at most eight times the limit.
func (s *queueSet) itemLimitPerQueue(limit int) int {
	return min(s.limitPerQueue(limit), max(1, 8*limit/int(max(1, s.size.Load()))))
}

// load opens the queues of earlier runs and makes them durable. It removes empty queues, because their
// collectors may no longer exist.
func (s *queueSet) load(foreign *foreignNames) error {
	var names []string
	err := disk.Each(s.parent, func(e disk.Entry) error {
		name := queueOfEntry(s.parent, e.Name)
		if _, _, ok := CutQueueName(name); !ok {
			foreign.record(s.parent.Path(), e.Name)
			return nil
		}
		names = append(names, name)
		return nil
	})
	if err != nil {
		return err
	}
	for _, name := range names {
		if s.parent.RemoveSub(storedQueueName(s.parent, name)) == nil {
			continue
		}
		q, err := s.open(name, false)
		if err != nil {
			return err
		}
		if err := q.dir.Sync(); err != nil {
			return err
		}
	}
	return s.parent.Sync()
}

// A queue ends in three steps: Detach, RemoveDetached and CloseDetached. A crash at any point leaves at most an empty
// directory and stale bounds, which the next start removes.

// Detach takes an empty queue out of the outbox, and reports whether it was empty. The caller must ensure that no file is
// on its way into the queue. [Outbox.Queue] then returns a new queue for the name. Detach never waits for the disk.
func (q *Queue) Detach() bool {
	if !q.Empty() {
		return false
	}
	s := q.o.queues
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byName, q.name)
	s.size.Add(-1)
	return true
}

// IsDetached reports whether Detach has succeeded. It never waits for the disk.
func (q *Queue) IsDetached() bool { return q.o.queues.lookup(q.name) != q }

// RemoveDetached removes the directory and the bounds of a detached queue, unless a new queue has its name.
func (q *Queue) RemoveDetached() {
	if q.o.calls.enter() != nil {
		return
	}
	defer q.o.calls.leave()
	s := q.o.queues
	s.openMu.Lock()
	defer s.openMu.Unlock()
	if s.lookup(q.name) != nil || s.parent.RemoveSub(storedQueueName(s.parent, q.name)) != nil {
		return
	}
	for _, name := range []string{retainedName, movedName} {
		if d, err := q.o.dirs.relay.Sub(name, false); err == nil {
			_ = d.Remove(storedQueueName(d, q.name)) // a stale bound is harmless
			_ = d.Close()
		}
	}
}

// CloseDetached releases the file descriptor of a detached queue.
func (q *Queue) CloseDetached() {
	q.scanMu.Lock()
	defer q.scanMu.Unlock()
	_ = q.close() // the directory was empty
}

// QueuesOpened returns a number that rises whenever [Outbox.Queues] gains a queue. It never waits for the disk.
func (o *Outbox) QueuesOpened() int { return int(o.queues.opened.Load()) }
