package outbox

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
)

// Trial is the retry of one dead letter that tests whether its obstacle still exists. The file also counts as a dead
// letter until the trial ends, and [Queue.UndoTrial] restores its id and reason. A failed trial therefore changes neither
// the counts nor the list of dead letters. A trial is not stored: after a restart, its file is an ordinary queued file.
type Trial struct {
	Dead
	Note any // the argument of BeginTrial

	hasEnded atomic.Bool
}

// HasEnded reports whether the file has a receipt, is a dead letter again, or has left its queue in another way than
// through a move.
func (t *Trial) HasEnded() bool { return t.hasEnded.Load() }

// Trial returns the trial of a queued file, or nil. It never waits for the disk.
func (it Item) Trial() *Trial {
	if it.queue == nil {
		return nil
	}
	return it.queue.o.dead.trials.of(it)
}

// BeginTrial moves a result of TrialCandidates to its queue, and the caller owns the returned item. The trial is nil if
// the dead letter no longer exists, or after an error.
func (dl *DeadLetters) BeginTrial(ctx context.Context, d Dead, note any) (*Trial, Item, error) {
	if err := dl.calls.enter(); err != nil {
		return nil, Item{}, err
	}
	defer dl.calls.leave()
	dl.changeMu.Lock()
	defer dl.changeMu.Unlock()
	to, err := dl.queues.get(d.Queue)
	if err != nil {
		return nil, Item{}, err
	}
	from := d.item.queue
	it, exists, err := from.loadItem(queueEntry{fileKey: d.item.key(), name: d.item.fileName(), shared: d.item.Shared()})
	if !exists {
		dl.candidates.invalidate(d.Queue)
		return nil, Item{}, err
	}
	d.item = it
	d.Reason.InDoubt = readReason(from.dir, it).InDoubt || d.Reason.InDoubt // an earlier trial may have set it
	t := &Trial{Dead: d, Note: note}
	moved, err := dl.requeue(ctx, []Dead{d}, &move{source: from, target: to, trial: t})
	if len(moved) == 0 {
		return nil, Item{}, err
	}
	return t, moved[0], err
}

// UndoTrial is DeadLetter for the file of a trial. The file becomes the dead letter that it was before. isKept reports
// that the caller still owns the item.
func (q *Queue) UndoTrial(t *Trial, it Item, inDoubt bool) (isKept bool, err error) {
	if err := q.o.calls.enter(); err != nil {
		return true, err
	}
	defer q.o.calls.leave()
	m := &move{source: q, target: t.item.queue, trial: t, before: []Item{it}, after: []Item{t.item}}
	why := t.Reason
	why.InDoubt = why.InDoubt || inDoubt
	if err := writeReasons(m.target.dir, m.after, []Reason{why}); err != nil {
		return true, fmt.Errorf("write dead letter reason: %w", err)
	}
	if err := q.o.mover.rename(m, it, t.item); err != nil {
		m.target.removeReasons(m.after)
		return true, err
	}
	return false, q.o.mover.sync(m)
}

// endTrial is called for each file that no longer waits in its queue. It never waits for the disk.
func (q *Queue) endTrial(it Item) {
	t := q.o.dead.trials.take(it)
	if t == nil {
		return
	}
	q.o.dead.countObstructed(t.Queue, t.Reason, t.Size, -1)
	q.o.dead.addCount(t.Queue, -1)
	q.o.cfg.Observer.LeftDeadLetters(t.Name)
	t.hasEnded.Store(true)
}

// trialSet has the running trials, by the present id of their files. It is safe for concurrent use.
type trialSet struct {
	mu    sync.Mutex
	byKey map[fileKey]*Trial
}

func (s *trialSet) of(it Item) *Trial {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byKey[it.key()]
}

func (s *trialSet) take(it Item) *Trial {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.byKey[it.key()]
	delete(s.byKey, it.key())
	return t
}

// follow applies a durable move.
func (s *trialSet) follow(m *move) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey == nil {
		s.byKey = map[fileKey]*Trial{}
	}
	isBetweenQueues := m.target != m.source && m.target.kind != deadLetters
	for i, it := range m.before {
		switch running := s.byKey[it.key()]; {
		case m.undoesTrial():
			delete(s.byKey, it.key())
		case m.trial != nil:
			s.byKey[m.after[i].key()] = m.trial
		case running != nil && isBetweenQueues:
			delete(s.byKey, it.key())
			s.byKey[m.after[i].key()] = running
		}
	}
}

// letters returns the dead letters of a queue that have a running trial.
func (s *trialSet) letters(queue string) (all []Dead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.byKey {
		if t.Queue == queue {
			all = append(all, t.Dead)
		}
	}
	return all
}

func (m *move) undoesTrial() bool { return m.trial != nil && m.target.kind == deadLetters }
