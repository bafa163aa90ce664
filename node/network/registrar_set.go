package network

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// phase is the registration state of the node's collectors.
//
//	waiting ──start──▶ registering ──beginLeave──▶ leaving ──completeLeave──▶ ended
//	   ▲                                              │ cancelLeave
//	   └──────────────────────────────────────────────┘
//
// A leave may also begin while waiting, and end moves from any phase to ended.
type phase int

const (
	waiting phase = iota
	registering
	leaving
	ended
)

// registration controls the loop of a registrar. It is guarded by registrarSet.mu.
type registration struct {
	end  context.CancelFunc // nil until the loop starts
	done chan struct{}
}

// registrarSet holds the registrars of a node, and runs their loops until the node stops or leaves its network. The
// zero value is empty and waiting. Safe for concurrent use.
type registrarSet struct {
	loops sync.WaitGroup

	mu          sync.Mutex // guards the fields below
	phase       phase
	stop        context.CancelFunc // ends the loops of the registrars
	stopCreator context.CancelFunc // set together with stop
	registrars  []*registrar
}

// add adds a registrar without starting its loop.
func (s *registrarSet) add(r *registrar) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.registrars = append(s.registrars, r)
}

// all returns the registrars.
func (s *registrarSet) all() []*registrar {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.registrars)
}

// start starts the loops of all registrars, and the loop of creator. It does nothing unless the set is waiting.
func (s *registrarSet) start(creator *clusterCreator) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.phase != waiting {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.phase = registering
	s.stop = cancel
	s.startCreatorLocked(creator)
	for _, r := range s.registrars {
		s.startLoopLocked(ctx, r)
	}
}

// replaceCreator runs the loop of creator instead of the previous one, if the loops are running.
func (s *registrarSet) replaceCreator(creator *clusterCreator) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.phase == registering {
		s.stopCreator()
		s.startCreatorLocked(creator)
	}
}

func (s *registrarSet) startCreatorLocked(creator *clusterCreator) {
	ctx, cancel := context.WithCancel(context.Background())
	s.stopCreator = cancel
	s.loops.Go(func() { creator.loop(ctx) })
}

// startNewest starts the loop of the registrar that was added last, if the other loops are running. The loop also ends
// with lifetime.
func (s *registrarSet) startNewest(lifetime context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.phase != registering {
		return // start starts the loop unless the node leaves or stops
	}
	ctx, stopNewest := context.WithCancel(lifetime)
	stopOthers := s.stop
	s.stop = func() {
		stopNewest()
		stopOthers()
	}
	s.startLoopLocked(ctx, s.registrars[len(s.registrars)-1])
}

// startLoopLocked starts a registrar's loop, which runs until ctx ends or drop stops it.
func (s *registrarSet) startLoopLocked(ctx context.Context, r *registrar) {
	ctx, end := context.WithCancel(ctx)
	done := make(chan struct{})
	r.registration = registration{end, done}
	s.loops.Go(func() {
		defer close(done)
		r.loop(ctx)
	})
}

// drop stops and removes the registrar of an inbox. It does nothing for an unknown inbox.
func (s *registrarSet) drop(ctx context.Context, inbox string) error {
	s.mu.Lock()
	i := slices.IndexFunc(s.registrars, func(r *registrar) bool { return r.cfg.Spool == inbox })
	if i < 0 {
		s.mu.Unlock()
		return nil
	}
	r := s.registrars[i]
	if r.end == nil {
		s.mu.Unlock()
		return fmt.Errorf("%w: inbox %s has not started to register yet", httpapi.ErrUnavailable, r.effective.ID)
	}
	r.end()
	s.mu.Unlock()
	select {
	case <-r.done:
	case <-ctx.Done():
		return ctx.Err() // a later call completes the removal
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.registrars = slices.DeleteFunc(slices.Clone(s.registrars), func(one *registrar) bool { return one == r })
	return nil
}

// stopLoops ends the running loops and waits for them.
func (s *registrarSet) stopLoops() {
	s.mu.Lock()
	stop, stopCreator := s.stop, s.stopCreator
	s.mu.Unlock()
	if stop != nil {
		stop()
		stopCreator()
		s.loops.Wait()
	}
}

// end keeps any later loop or leave from starting.
func (s *registrarSet) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.phase = ended
}

// beginLeave enters the phase leaving and adds one to work, or returns ErrConflict. It does both under the lock, so that
// a goroutine that calls end and then waits for work cannot miss the leave.
func (s *registrarSet) beginLeave(work *sync.WaitGroup) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.phase == leaving || s.phase == ended {
		return fmt.Errorf("%w: the node is already leaving or stopping", httpapi.ErrConflict)
	}
	s.phase = leaving
	work.Add(1)
	return nil
}

// completeLeave ends the set and closes gone. It does both under the lock, so that gone is closed by the time
// isLeaving returns false.
func (s *registrarSet) completeLeave(gone chan<- struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.phase = ended
	close(gone)
}

// cancelLeave returns to the phase waiting, unless the node has begun to stop.
func (s *registrarSet) cancelLeave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.phase == leaving {
		s.phase = waiting
	}
}

func (s *registrarSet) isLeaving() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.phase == leaving
}
