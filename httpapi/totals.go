package httpapi

import (
	"slices"
	"time"
)

// Totals has the figures of a directory, or their sum for a node, a site or a network. Every view takes its figures
// from here, so that no two views count differently.
type Totals struct {
	Files    int      `json:"files"`    // queued or in flight in outboxes
	OldestS  float64  `json:"oldest_s"` // age of the oldest of these files
	Dead     int      `json:"dead"`     // dead letters
	Retained Retained `json:"retained,omitzero"`
	Work     Workload `json:"work,omitzero"`
}

// TotalsOf adds up the directories of a node.
func TotalsOf(spools ...Spool) (sum Totals) {
	for _, s := range spools {
		one := Totals{Dead: s.Dead, Work: s.Work.load()}
		if s.Each != nil {
			one.Dead = s.Each.Dead
		}
		if s.Kind == KindOutbox {
			one.Files = s.Queued + s.InFlight
			one.OldestS = s.OldestS
			one.Retained = s.Retained
		}
		sum = sum.Plus(one)
	}
	return sum
}

// TotalsOfSite returns the figures of a site's last report, which may list only some of its directories.
func TotalsOfSite(s Site, now time.Time) Totals {
	sum := Totals{Files: s.Backlog, Dead: s.Dead, Retained: s.Retained}
	if s.Oldest != nil {
		sum.OldestS = max(0, now.Sub(*s.Oldest).Seconds())
	}
	for _, inbox := range s.Spools {
		sum.Work = sum.Work.Plus(WorkloadAtSite(inbox, s.Silent))
	}
	return sum
}

// Plus returns the sum of two totals.
func (t Totals) Plus(other Totals) Totals {
	return Totals{
		Files:    t.Files + other.Files,
		OldestS:  max(t.OldestS, other.OldestS),
		Dead:     t.Dead + other.Dead,
		Retained: t.Retained.Plus(other.Retained),
		Work:     t.Work.Plus(other.Work),
	}
}

// Workload is the sum of the jobs that wait or run at some workers.
type Workload struct {
	Workers int `json:"workers"`
	Files   int `json:"files"`
	// Running and Waiting are the parts of Files whose states are known.
	Running   int     `json:"running"`
	Waiting   int     `json:"waiting"`
	OldestS   float64 `json:"oldest_s"`
	FilesPerS float64 `json:"files_per_s"` // jobs that are done
	// Delay is the worst state of the workers that have files. It is empty if all of them keep up.
	Delay   WorkState `json:"delay,omitempty"`
	Delayed int       `json:"delayed,omitempty"` // workers in that state
	Stopped int       `json:"stopped,omitempty"` // stopped workers, including those without files
	// Partial is set if figures are missing, because a site omits them for a worker that keeps up, or is silent.
	Partial bool `json:"partial,omitempty"`
}

// load returns the zero value for nil.
func (w *Work) load() Workload {
	if w == nil {
		return Workload{}
	}
	one := Workload{Workers: 1, Files: w.Files, OldestS: w.OldestS, FilesPerS: w.FilesPerS}
	if w.KnowsRunning() {
		one.Running = w.Running
		one.Waiting = w.Files - w.Running
	}
	if w.Files > 0 && w.State != WorkOK {
		one.Delay = w.State
		one.Delayed = 1
	}
	if w.State == WorkStopped {
		one.Stopped = 1
		one.FilesPerS = 0 // the average still includes the time before the stop
	}
	return one
}

// WorkloadAtSite returns the jobs of an inbox in a site's last report.
func WorkloadAtSite(inbox Spool, isSilent bool) Workload {
	one := inbox.Work.load()
	if inbox.Work == nil {
		return one
	}
	one.Partial = one.Files == 0 && (inbox.Work.State == WorkOK || isSilent)
	if isSilent {
		one.FilesPerS = 0
	}
	return one
}

// Plus returns the sum of two workloads, with the worse delay.
func (w Workload) Plus(other Workload) Workload {
	w.Workers += other.Workers
	w.Files += other.Files
	w.Running += other.Running
	w.Waiting += other.Waiting
	w.OldestS = max(w.OldestS, other.OldestS)
	w.FilesPerS += other.FilesPerS
	w.Stopped += other.Stopped
	w.Partial = w.Partial || other.Partial
	switch {
	case other.Delay == w.Delay:
		w.Delayed += other.Delayed
	case other.Rank() < w.Rank():
		w.Delay = other.Delay
		w.Delayed = other.Delayed
	}
	return w
}

// Rank returns the sort order of the delay, with the worst first. A state that this version does not know is the worst.
func (w Workload) Rank() int {
	return slices.Index([]WorkState{WorkStopped, WorkFailing, WorkBehind, ""}, w.Delay)
}
