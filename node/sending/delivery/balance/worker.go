package balance

import "time"

// State says whether a worker takes files, and whether it gives them up.
type State uint8

// The states. A later state is preferred as a donor.
const (
	Working   State = iota
	OnTrial         // it has been failing, and takes one file as a trial; it gives the files that await a retry
	Unsure          // it is paused, or has not responded lately; it neither takes nor gives
	Stopped         // its consumer is not running; it gives unread files
	Abandoned       // it has been Stopped for failover_after; it gives begun files too
	Lost            // it has not responded for failover_after; it gives all files
	Failing         // it gives the files that are unread or await a retry, even if no worker needs them
)

// longWait is the longest time that a file may wait on a LAN while another worker has a free slot.
const longWait = 30 * time.Second

// Worker is what one sender knows of a worker. The counts include the files of other senders.
type Worker struct {
	State            State
	Unread, Running  int
	Retrying         int           // files that await a retry, and can be withdrawn
	Slots            int           // attempts that it runs at a time; 0 if that is unknown
	Unsent           int           // files that this sender has assigned to the worker, and that are not in Unread yet
	Limit, Receiving int           // see spool.Load
	Pace             time.Duration // 0 until the worker has finished a file
	Stall            time.Duration // how long it has had work without finishing a file
	Horizon          time.Duration // must be positive
	Delay            Delay
	HasStalled       bool // it has finished no file since it gave up a stalled one, so it may be busy or dead
	IsLocal          bool // it runs on the sender's node
	IsDraining       bool // it takes no files, and gives what a Failing worker gives
}

// Unfinished returns the number of files that the worker runs, has not begun or is about to get.
func (w Worker) Unfinished() int { return w.Unread + w.Running + w.Unsent }

// Waiting returns the number of unfinished files that have no slot.
func (w Worker) Waiting() int { return max(0, w.Unfinished()-w.slots()) }

// FreeSlots returns the number of further files that the worker would begin at once, and may get.
func (w Worker) FreeSlots() int {
	if w.State > OnTrial || w.IsDraining {
		return 0
	}
	free := max(0, w.slots()-w.Unfinished())
	isTrialPromising := w.Running > 0 && w.Stall >= longWait // a broken command seldom takes that long to fail
	switch {
	case w.State == Working, isTrialPromising:
		return free
	case w.Unfinished() == 0:
		return 1
	}
	return 0
}

func (w Worker) slots() int {
	return max(1, w.Slots)
}

// wantsFiles reports whether the worker's consumer is likely to finish another file.
func (w Worker) wantsFiles() bool {
	isWorking := w.State == Working && !w.IsDraining
	return isWorking || w.FreeSlots() > 0
}

// secondsPerFile estimates the time for the next file. The estimate grows while the worker hangs.
func (w Worker) secondsPerFile() float64 {
	if w.Pace == 0 {
		return max(w.Horizon, w.Stall).Seconds()
	}
	return max(w.Pace, w.Stall).Seconds()
}

// wait returns the seconds until the worker begins its last file, if it had more files.
func (w Worker) wait(more int) float64 {
	return float64(max(0, w.Unfinished()+more-w.slots())) * w.secondsPerFile()
}

// remaining estimates the time until the worker finishes its next file. It grows again when that file is overdue.
func (w Worker) remaining() time.Duration {
	if w.Unfinished() == 0 {
		return 0
	}
	return (w.Pace - w.Stall).Abs()
}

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
