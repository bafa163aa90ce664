package outbox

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
