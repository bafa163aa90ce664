package fsm

// Beat returns the heartbeat state of an external collector, or the zero Beat. Unlike Beats, it copies
// nothing.
func (f *FSM) Beat(id CollectorID) Beat {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.s.beats[id]
}
