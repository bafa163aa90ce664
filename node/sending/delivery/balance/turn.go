package balance

// Delay says how far a worker's files are behind the order in which the pool got its files.
type Delay uint8

// The delays.
const (
	InTurn    Delay = iota
	Overtaken       // a single queue would have finished the worker's oldest files by now; new files avoid the worker
	Overdue         // the pool has since finished its whole backlog again; the worker gives up its files
)

// Progress is what a worker or a pool has done since the last step of the sender.
type Progress struct{ Finished, Unfinished int }

// Turn follows the files that a worker had at one moment, until it has finished them. It measures their delay in files
// and not in time, so that a long backlog delays nothing by itself. The zero value is ready to use.
type Turn struct {
	own   int // files of the turn that the worker still has
	ahead int // files that the pool may finish before the delay grows
	delay Delay
}

// Advance records the progress of the worker and of its pool, which includes the worker. It returns the worker's delay.
func (t *Turn) Advance(state State, worker, pool Progress) Delay {
	t.own = min(t.own-worker.Finished, worker.Unfinished)
	t.ahead -= pool.Finished
	switch {
	case t.own <= 0:
		*t = Turn{own: worker.Unfinished, ahead: pool.Unfinished}
	case t.delay == InTurn && (t.ahead < 0 || state == Lost):
		t.delay = Overtaken
		t.ahead = pool.Unfinished
	case t.ahead < 0:
		t.delay = Overdue
	}
	return t.delay
}

// Delay returns the last result of Advance.
func (t *Turn) Delay() Delay { return t.delay }
