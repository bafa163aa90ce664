package page

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// worker is the consumer of one inbox, on a member or a site.
type worker struct {
	load      httpapi.Workload // zero while its member is down
	condition spool.Condition
	outbox    string   // the outbox that `each` publishes in
	next      []string // the clusters that this outbox sends to
}

// spoolID identifies an inbox or outbox by the id of its node and its own name.
type spoolID struct{ node, name string }

func (s *survey) newWorker(inbox httpapi.Spool, load httpapi.Workload, ofNode []httpapi.Spool) worker {
	w := worker{load: load, outbox: inbox.Work.Outbox, next: clustersOf(inbox.Work.Outbox, ofNode)}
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
			w := s.newWorker(sp, httpapi.TotalsOf(sp).Work, seen.Spools)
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
			w := s.newWorker(sp, httpapi.WorkloadAtSite(sp, site.Silent), site.spools)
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
		return cmp.Or(cmp.Compare(a.Work.Rank(), b.Work.Rank()), cmp.Compare(b.Work.OldestS, a.Work.OldestS))
	}))
}
