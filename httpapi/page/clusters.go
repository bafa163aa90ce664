package page

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// ClusterRow is one cluster. Its condition is the worst of its queues, its workers and its collectors'
// reachability.
type ClusterRow struct {
	Name       string           `json:"name"`
	Mode       fsm.Mode         `json:"mode"` // empty if the cluster is not in the table
	Key        string           `json:"key"`
	Collectors int              `json:"collectors"`
	Reachable  int              `json:"reachable"`
	Files      int              `json:"files"`    // queued files, including those at sites
	AtSites    int              `json:"at_sites"` // the part of Files that sites have reported
	Pool       int              `json:"pool"`     // the part of Files that may go to any collector
	OldestS    float64          `json:"oldest_s"`
	Work       httpapi.Workload `json:"work,omitzero"`
	// NoWorker is set if the cluster is meant for workers of the command work, and has none. Collectors and Reachable omit
	// the workers that have vanished.
	NoWorker bool `json:"no_worker,omitempty"`
	spool.Condition

	queues []QueueRow
}

func (c ClusterRow) matches(f filter) bool {
	return f.matches(c.Name) || slices.ContainsFunc(c.queues, func(q QueueRow) bool { return q.matches(f) })
}

// QueueRow combines the queues for one collector, or the pools of one cluster, over all outboxes of
// the network.
//
// It embeds the API's type, so that a new field of [httpapi.Queue] reaches the page's JavaScript
// without a change here. Files, OldestS and Retained cover all outboxes. The other embedded fields come
// from the queue with the worst status among the queues that have files.
type QueueRow struct {
	httpapi.Queue

	Name  string    `json:"name"`  // the destination, such as "prices on shop-4" or "cluster prices"
	Node  string    `json:"node"`  // name of the node that runs the collector
	State fsm.State `json:"state"` // empty for a pool, and if the collector is not in the table
	// Unreachable explains why the collector receives no files. It is empty if the collector is
	// reachable or not in the table.
	Unreachable string           `json:"unreachable,omitempty"`
	In          []OutboxQueue    `json:"in"`    // the queues that have files, or a problem with retained files
	Nodes       []string         `json:"nodes"` // ids of the nodes that have this queue
	Work        httpapi.Workload `json:"work,omitzero"`
	// WorkerOf and Host are as in [httpapi.Site]. Workers is set if the row is the sum of the queues for such workers.
	WorkerOf string       `json:"worker_of,omitempty"`
	Host     string       `json:"host,omitempty"`
	Workers  WorkerCounts `json:"workers,omitempty"`
	// Vanished replaces Unreachable for such a worker, unless its site has a problem.
	Vanished bool `json:"vanished,omitempty"`
	// WorkerProblem is the condition of such a worker's site, unless it is ok.
	WorkerProblem spool.Condition `json:"worker_problem,omitzero"`

	lastContact time.Time // of such a worker
	nodeID      string    // of the node that runs the collector
	worker      worker
	// failure is set if deliveries fail although the table lists the collector as alive. Its inbox may be full, for example.
	failure *httpapi.Target
}

func (r QueueRow) isFailing() bool { return r.failure != nil }

func (r QueueRow) acceptsFiles() bool {
	return r.State == fsm.StateActive && r.Unreachable == "" && !r.Vanished
}

// OutboxQueue is the queue of one outbox, as its node reported it.
type OutboxQueue struct {
	httpapi.Queue

	Node     string `json:"node"` // id
	NodeName string `json:"node_name"`
}

func newQueueRow(cluster, collector string, names collectorNames) *QueueRow {
	return &QueueRow{
		Queue: httpapi.Queue{Queue: httpapi.QueueName(cluster, collector), Cluster: cluster, Collector: collector, Status: httpapi.StatusOK},
		Name:  names.ofQueue(cluster, collector),
		In:    []OutboxQueue{},
		Nodes: []string{},
	}
}

// add adds the queue of one outbox to the row.
func (r *QueueRow) add(n NodeReport, q httpapi.Queue) {
	if !slices.Contains(r.Nodes, n.id()) {
		r.Nodes = append(r.Nodes, n.id())
	}
	files := r.Files + q.Files
	oldest := max(r.OldestS, q.OldestS)
	retained := r.Retained.Plus(q.Retained)
	if affectsFiles(q) {
		if len(r.In) == 0 || worseFirst(q.Condition().Status, r.Condition().Status) < 0 {
			r.Queue = q
		}
		r.In = append(r.In, OutboxQueue{q, n.id(), n.Name})
	}
	r.Files = files
	r.OldestS = oldest
	r.Retained = retained
}

// affectsFiles reports whether the condition of a queue concerns any file.
func affectsFiles(q httpapi.Queue) bool {
	concernsRetained := q.Status == httpapi.StatusStuck || q.Code == spool.CodeRetained
	return q.Files > 0 || (q.Retained.Files > 0 && concernsRetained)
}

func (r QueueRow) matches(f filter) bool { return f.matches(r.Cluster, r.Collector, r.Node, r.Name) }

// compareQueues sorts the worst queue first, and otherwise by name.
func compareQueues(a, b QueueRow) int {
	return cmp.Or(worseFirst(a.Condition().Status, b.Condition().Status), httpapi.CompareNames(a.Name, b.Name))
}

// queueRows returns, by cluster, a row for each collector in the table and for each other queue or
// pool that has files.
func (s *survey) queueRows() map[string][]QueueRow {
	rows := s.collectorRows()
	for _, n := range s.nodes {
		for _, q := range n.Queues {
			if rows[q.Queue] == nil && q.Files > 0 {
				rows[q.Queue] = newQueueRow(q.Cluster, q.Collector, s.names)
			}
			if row := rows[q.Queue]; row != nil {
				row.add(n, q)
			}
		}
	}
	byCluster := map[string][]QueueRow{}
	for _, row := range rows {
		if row.awaitsVanishedWorker() { // its jobs move by themselves
			row.Vanished = true
			row.SetCondition(spool.Condition{Status: spool.StatusOK})
		}
		if row.Unreachable != "" && row.Condition().OK() {
			row.SetCondition(spool.Waiting(spool.CodeRetrying, row.Unreachable, ""))
		}
		if worseFirst(row.worker.condition.Status, row.Condition().Status) < 0 {
			row.SetCondition(row.worker.condition)
		}
		byCluster[row.Cluster] = append(byCluster[row.Cluster], *row)
	}
	for _, list := range byCluster {
		slices.SortFunc(list, compareQueues)
	}
	return byCluster
}

// collectorRows returns an empty row for each collector in the table, by queue name.
func (s *survey) collectorRows() map[string]*QueueRow {
	names := s.nodeNames()
	failing := s.failingCollectors()
	sites := s.sitesByID()
	rows := map[string]*QueueRow{}
	for name, cluster := range s.clusters.Clusters {
		for _, c := range cluster.Collectors {
			row := newQueueRow(name, c.ID, s.names)
			row.Node = cmp.Or(names[c.Node], c.Address)
			row.nodeID = c.Node
			row.State = c.State
			row.worker = s.workers[spoolID{c.Node, c.ID}]
			row.Work = row.worker.load
			row.setReachability(c, sites[c.Node], failing[row.Queue.Queue])
			rows[row.Queue.Queue] = row
		}
	}
	return rows
}

// setReachability records why the collector receives no files. site is nil for a member, and failure is nil unless
// deliveries fail.
func (r *QueueRow) setReachability(c httpapi.ClusterCollector, site *SiteRow, failure *httpapi.Target) {
	if site != nil && site.WorkerOf != "" {
		r.WorkerOf = site.WorkerOf
		r.Host = site.Host
		r.lastContact = site.LastContact
		if isTroubled(site.Status) {
			r.WorkerProblem = site.Condition
		}
	}
	switch {
	case r.WorkerOf != "" && r.WorkerProblem.OK(): // the queue's own condition shows any failure that matters
		r.Vanished = site.Status == statusVanished || !c.Alive
	case site != nil && site.lockedOut != "": // the table lists it as alive until it misses heartbeats
		r.Unreachable = fmt.Sprintf("inbox %s receives no files, because %s", r.Name, site.lockedOut)
	case !c.Alive:
		r.Unreachable = fmt.Sprintf("inbox %s is unreachable", r.Name)
	case failure != nil:
		r.Unreachable = cmp.Or(failure.Reason, "deliveries to inbox "+r.Name+" fail")
		r.failure = failure
	}
}

// failingCollectors returns, by queue name, the failure of each collector that fails for all
// outboxes. The table is not enough: it reports only whether the collector's node is alive, and a
// static table reports nothing.
func (s *survey) failingCollectors() map[string]*httpapi.Target {
	failing := map[string]*httpapi.Target{}
	working := map[string]bool{}
	for _, n := range s.nodes {
		rates := n.rates()
		for _, sp := range n.Spools {
			for _, t := range sp.Targets {
				queue := httpapi.QueueName(t.Cluster, t.Collector)
				switch {
				case t.State == httpapi.TargetBackoff:
					failing[queue] = cmp.Or(failing[queue], &t)
				case rates[route{sp.Kind, sp.Name, queue}].FilesPerS > 0: // an idle outbox has not tested the collector
					working[queue] = true
				}
			}
		}
	}
	for queue := range working {
		delete(failing, queue)
	}
	return failing
}

func (s *survey) newClusterRows() []ClusterRow {
	var rows []ClusterRow
	for name, c := range s.clusters.Clusters {
		rows = append(rows, newClusterRow(name, c, s.queues[name]))
	}
	for name, queues := range s.queues {
		if _, listed := s.clusters.Clusters[name]; !listed {
			rows = append(rows, newClusterRow(name, httpapi.Cluster{}, queues))
		}
	}
	queued := s.queuedOnNodes()
	for i, row := range rows {
		rows[i].Files = queued[row.Name]
	}
	rows = s.addSiteBacklogs(rows)
	for i, row := range rows {
		if row.lacksWorkers(s.rights) {
			rows[i].explainNoWorker(s.jobsWaitFor(row))
		}
	}
	slices.SortFunc(rows, func(a, b ClusterRow) int {
		return cmp.Or(worseFirst(a.Status, b.Status), httpapi.CompareNames(a.Name, b.Name))
	})
	return rows
}

// addSiteBacklogs adds the files that sites have queued to the rows of their clusters. It adds a row for
// a cluster that only such files name.
func (s *survey) addSiteBacklogs(rows []ClusterRow) []ClusterRow {
	index := map[string]int{}
	for i, row := range rows {
		index[row.Name] = i
	}
	for _, site := range s.sites {
		for _, q := range site.sends {
			files := site.queuedFor(q)
			if files == 0 {
				continue
			}
			if _, listed := index[q.Cluster]; !listed {
				index[q.Cluster] = len(rows)
				rows = append(rows, newClusterRow(q.Cluster, httpapi.Cluster{}, nil))
			}
			row := &rows[index[q.Cluster]]
			row.Files += files
			row.AtSites += files
			row.OldestS = max(row.OldestS, site.OldestS)
		}
	}
	return rows
}

func newClusterRow(name string, c httpapi.Cluster, queues []QueueRow) ClusterRow {
	row := ClusterRow{Name: name, Mode: c.Mode, Key: c.Key, Collectors: len(c.Collectors), queues: queues}
	for _, q := range queues {
		row.OldestS = max(row.OldestS, q.OldestS)
		row.Work = row.Work.Plus(q.Work)
		if q.Collector == "" {
			row.Pool = q.Files
		}
		if q.Vanished {
			row.Collectors--
		} else if q.State != "" && q.Unreachable == "" {
			row.Reachable++
		}
	}
	row.Condition = row.availability()
	if len(queues) > 0 && worseFirst(queues[0].Condition().Status, row.Status) < 0 { // the worst is first
		row.Condition = queues[0].Condition()
	}
	return row
}

// availability reports whether the cluster could receive a file, even if no file is queued.
func (c ClusterRow) availability() spool.Condition {
	switch {
	case c.Collectors == 0:
		return spool.Condition{Status: spool.StatusWaiting, Reason: "the cluster has no inboxes", Remedy: "add an inbox to this cluster; files for it wait until then"}
	case c.Reachable == 0:
		return c.outage()
	case !slices.ContainsFunc(c.queues, QueueRow.acceptsFiles):
		return spool.Condition{Status: spool.StatusWaiting, Reason: "all reachable inboxes are draining", Remedy: "stop draining an inbox, or start another one"}
	}
	return spool.Condition{Status: spool.StatusOK}
}

// outage describes a cluster in which no collector receives files.
func (c ClusterRow) outage() spool.Condition {
	const shown = 2
	var reasons, remedies []string
	for _, q := range c.queues {
		if q.Unreachable == "" {
			continue
		}
		reasons = append(reasons, q.Unreachable)
		remedy := "start an inbox of this cluster, or check the network path to it; files wait in their outboxes until then"
		if q.isFailing() {
			remedy = cmp.Or(q.failure.Remedy, remedy)
		}
		if len(reasons) <= shown && !slices.Contains(remedies, remedy) {
			remedies = append(remedies, remedy)
		}
	}
	return spool.Condition{Status: statusDown, Reason: firstFew(reasons, shown, "; "), Remedy: strings.Join(remedies, "; also, ")}
}

// firstFew joins the first n items and counts the rest.
func firstFew(items []string, n int, separator string) string {
	if len(items) <= n {
		return strings.Join(items, separator)
	}
	return fmt.Sprintf("%s%sand %s more", strings.Join(items[:n], separator), separator, number(len(items)-n))
}

// queuedByCluster returns how many files of an outbox wait for each cluster. Like the outbox's own
// count, and unlike the sum of its queues, it counts a file for several collectors once.
//
// A node does not report which files its queues share. If an outbox has files for several clusters,
// the longest queue of a cluster in mode all stands for the others.
func queuedByCluster(sp httpapi.Spool, table httpapi.Clusters) map[string]int {
	files := map[string]int{}
	longest := map[string]int{}
	for _, t := range sp.Targets {
		if n := t.Queued + t.InFlight; n > 0 {
			files[t.Cluster] += n
			longest[t.Cluster] = max(longest[t.Cluster], n)
		}
	}
	for _, pool := range sp.Pools {
		files[pool.Cluster] += pool.Files
		longest[pool.Cluster] += pool.Files
	}
	for cluster, sum := range files {
		if len(files) == 1 && sp.Copy != nil {
			sum += sp.Copy.Backlog
		}
		if len(files) > 1 && table.Clusters[cluster].Mode == fsm.ModeAll {
			sum = longest[cluster]
		}
		files[cluster] = min(sum, sp.Queued+sp.InFlight)
	}
	return files
}

// queuedFor returns how many of a site's files wait for a cluster. The site reports the sum of its queues.
func (r SiteRow) queuedFor(q httpapi.SiteQueue) int { return min(q.Queued, r.Files) }

// queuedOnNodes returns how many files wait for each cluster in the outboxes of the surveyed nodes.
func (s *survey) queuedOnNodes() map[string]int {
	total := map[string]int{}
	for _, n := range s.nodes {
		for _, sp := range n.Spools {
			for cluster, files := range queuedByCluster(sp, s.clusters) {
				total[cluster] += files
			}
		}
	}
	return total
}
