package page

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Workload is the sum of the unfinished files of some workers. The diagram, the banner and the lists all show it.
type Workload struct {
	Workers int `json:"workers"`
	Files   int `json:"files"`
	// Running and Waiting are the parts of Files whose states are known.
	Running   int     `json:"running"`
	Waiting   int     `json:"waiting"`
	OldestS   float64 `json:"oldest_s"`
	FilesPerS float64 `json:"files_per_s"` // finished files
	// Delay is the worst state of the workers that have files. It is empty if all of them keep up.
	Delay   httpapi.WorkState `json:"delay,omitempty"`
	Delayed int               `json:"delayed,omitempty"` // workers in that state
	Stopped int               `json:"stopped,omitempty"` // stopped workers, including those without files
	// Partial is set if figures are missing, because a site omits them for a worker that keeps up, or is silent.
	Partial bool `json:"partial,omitempty"`
}

// workloadOf adds up the inboxes that have a worker.
func workloadOf(spools ...httpapi.Spool) (sum Workload) {
	for _, sp := range spools {
		if sp.Work == nil {
			continue
		}
		one := Workload{Workers: 1, Files: sp.Work.Files, OldestS: sp.Work.OldestS, FilesPerS: sp.Work.FilesPerS}
		if sp.Work.KnowsRunning() {
			one.Running = sp.Work.Running
			one.Waiting = sp.Work.Files - sp.Work.Running
		}
		if one.Files > 0 && sp.Work.State != httpapi.WorkOK {
			one.Delay = sp.Work.State
			one.Delayed = 1
		}
		if sp.Work.State == httpapi.WorkStopped {
			one.Stopped = 1
			one.FilesPerS = 0 // the average still includes the time before the stop
		}
		sum = sum.plus(one)
	}
	return sum
}

func (w Workload) plus(other Workload) Workload {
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
	case other.rank() < w.rank():
		w.Delay = other.Delay
		w.Delayed = other.Delayed
	}
	return w
}

// rank returns the sort order of the delay, with the worst first. A state that this version does not know is the worst.
func (w Workload) rank() int {
	return slices.Index([]httpapi.WorkState{httpapi.WorkStopped, httpapi.WorkFailing, httpapi.WorkBehind, ""}, w.Delay)
}

// worker is the consumer of one inbox, on a member or a site.
type worker struct {
	load      Workload // zero while its member is down
	condition spool.Condition
	outbox    string   // the outbox that `each` publishes in
	next      []string // the clusters that this outbox sends to
}

// spoolID identifies an inbox or outbox by the id of its node and its own name.
type spoolID struct{ node, name string }

func (s *survey) newWorker(inbox httpapi.Spool, ofNode []httpapi.Spool) worker {
	w := worker{load: workloadOf(inbox), outbox: inbox.Work.Outbox, next: clustersOf(inbox.Work.Outbox, ofNode)}
	if w.load.Delay == "" {
		return w
	}
	w.condition.Status = spool.StatusWaiting
	if inbox.Status == httpapi.StatusStuck && w.load.Delay != httpapi.WorkBehind {
		w.condition.Status = spool.StatusStuck
	}
	w.condition.Reason = fmt.Sprintf("the consumer of inbox %s is %s", s.names.ofCollector(inbox.Name), w.load.Delay)
	return w
}

// findWorkers returns the workers by inbox. A member that is down keeps its place in the chain, but has no figures.
func (s *survey) findWorkers() map[spoolID]worker {
	workers := map[spoolID]worker{}
	for _, n := range s.nodes {
		seen := s.lastSeen[n.id()]
		for _, sp := range seen.Spools {
			if sp.Work == nil {
				continue
			}
			w := s.newWorker(sp, seen.Spools)
			if n.Error != "" {
				w = worker{outbox: w.outbox, next: w.next}
			}
			workers[spoolID{n.id(), sp.Name}] = w
		}
	}
	for _, site := range s.sites {
		for _, sp := range site.spools {
			if sp.Work == nil {
				continue
			}
			w := s.newWorker(sp, site.spools)
			w.load.Partial = sp.Work.Files == 0 && (sp.Work.State == httpapi.WorkOK || site.Silent)
			if site.Silent {
				w.load.FilesPerS = 0
			}
			if site.Status == statusVanished {
				w = worker{outbox: w.outbox, next: w.next}
			}
			workers[spoolID{site.ID, sp.Name}] = w
		}
	}
	return workers
}

// clustersOf returns the clusters that the outbox with the given name sends to.
func clustersOf(outbox string, spools []httpapi.Spool) []string {
	i := slices.IndexFunc(spools, func(sp httpapi.Spool) bool { return sp.Kind == httpapi.KindOutbox && sp.Name == outbox })
	if i < 0 {
		return nil
	}
	clusters := slices.Clone(spools[i].Clusters)
	for _, t := range spools[i].Targets { // a rule may derive the cluster from a file's name
		clusters = append(clusters, t.Cluster)
	}
	return slices.Compact(clusters)
}

// slowestStage returns the cluster with the worst delay and the oldest file, or nil if all workers keep up.
func (s *survey) slowestStage() *ClusterRow {
	delayed := slices.DeleteFunc(slices.Clone(s.clusterRows), func(c ClusterRow) bool { return c.Work.Delay == "" })
	if len(delayed) == 0 {
		return nil
	}
	return new(slices.MinFunc(delayed, func(a, b ClusterRow) int {
		return cmp.Or(cmp.Compare(a.Work.rank(), b.Work.rank()), cmp.Compare(b.Work.OldestS, a.Work.OldestS))
	}))
}
