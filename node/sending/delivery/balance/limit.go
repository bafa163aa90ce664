package balance

// IsLimited reports whether the worker has the option max_unfinished.
func (w Worker) IsLimited() bool { return w.Limit > 0 }

// Room returns the number of further files that a limited worker should get. Unlike other workers, it gets none that it
// would only store.
func (w Worker) Room() int {
	if !w.wantsFiles() {
		return 0
	}
	onTheirWay := max(w.Unsent, w.Receiving) // each may include the other
	room := max(0, w.Limit-w.Unread-w.Running-onTheirWay)
	if w.State == OnTrial || w.Delay != InTurn {
		return min(room, w.FreeSlots())
	}
	return room
}
