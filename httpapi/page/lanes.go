package page

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// route identifies the deliveries from an outbox to one collector, or into an inbox.
type route struct {
	kind         httpapi.Kind
	spool, queue string
}

// rates returns the node's rates by route. Idle routes are missing.
func (n NodeReport) rates() map[route]httpapi.ActivityRate {
	rates := map[route]httpapi.ActivityRate{}
	for _, r := range n.Activity.Rates {
		rates[route{r.Kind, r.Spool, httpapi.QueueName(r.Cluster, r.Collector)}] = r
	}
	return rates
}

// laneParts collects the ends of all lanes from the nodes' reports.
type laneParts struct {
	table   httpapi.Clusters
	senders map[string][]End    // by cluster
	inboxes map[string]End      // by queue name; only inboxes of surveyed nodes
	sent    map[string]float64  // files per second that the outboxes deliver, by queue name
	sending map[string]bool     // the queues with files in flight
	sources map[output][]string // the clusters whose workers write there

	lacksWorker map[string]bool // by cluster
}

// output is the way from an outbox to a cluster. Without an outbox it stands for a whole node, as a site is drawn.
type output struct{ nodeID, outbox, cluster string }

func (s *survey) sourcesOfOutputs() map[output][]string {
	sources := map[output][]string{}
	for cluster, queues := range s.queues {
		for _, q := range queues {
			for _, next := range q.worker.next {
				for _, out := range []output{{q.nodeID, q.worker.outbox, next}, {q.nodeID, "", next}} {
					sources[out] = append(sources[out], cluster)
				}
			}
		}
	}
	return sources
}

// newLanes returns a lane for each cluster, with all of its ends. Outboxes that have a problem and
// no cluster get a lane without a name.
func (s *survey) newLanes() []Lane {
	parts := laneParts{
		table:   s.clusters,
		senders: map[string][]End{},
		inboxes: map[string]End{},
		sent:    map[string]float64{},
		sending: map[string]bool{},
	}
	parts.sources = s.sourcesOfOutputs()
	parts.lacksWorker = map[string]bool{}
	for _, c := range s.clusterRows {
		parts.lacksWorker[c.Name] = c.NoWorker
	}
	for _, n := range s.nodes {
		if n.isDown() {
			n.Spools = s.lastSeen[n.id()].Spools
			n.Activity = httpapi.Activity{}
		}
		parts.addNode(n)
	}
	arrivals := s.newArrivals()
	for _, site := range s.sites {
		parts.addSite(site, arrivals)
	}
	var lanes []Lane
	for _, c := range s.clusterRows {
		lanes = append(lanes, parts.lane(c))
	}
	if unrouted := parts.senders[""]; len(unrouted) > 0 {
		lanes = append(lanes, Lane{Status: mergeEnds(unrouted, "").Status, From: unrouted})
	}
	return lanes
}

func (p laneParts) addNode(n NodeReport) {
	rates := n.rates()
	for _, sp := range n.Spools {
		end := End{
			Kind:     sp.Kind,
			Name:     sp.Name,
			Node:     n.Name,
			Count:    1,
			Status:   spool.StatusOK,
			Dead:     httpapi.TotalsOf(sp).Dead,
			Measured: n.Activity.StepS > 0,
		}
		if n.isDown() {
			end.worsen(spool.Condition{Status: statusDown, Reason: n.Error})
		}
		for _, c := range ownConditions(sp) {
			end.worsen(c)
		}
		if sp.Inbox == nil {
			p.addOutbox(n.id(), end, sp, rates)
			continue
		}
		queue := httpapi.QueueName(sp.Inbox.Cluster, sp.Inbox.Collector)
		end.FilesPerS = rates[route{sp.Kind, sp.Name, queue}].FilesPerS
		end.Sending = sp.InFlight > 0 && !n.isDown()
		if sp.Inbox.Unread != nil && !n.isDown() {
			end.Unread = sp.Inbox.Unread.Files
		}
		p.inboxes[queue] = end
	}
}

// addOutbox adds a copy of blank, with the edge's figures, to each cluster that the outbox sends to.
func (p laneParts) addOutbox(nodeID string, blank End, sp httpapi.Spool, rates map[route]httpapi.ActivityRate) {
	ends := map[string]*End{}
	add := func(cluster string, files int, oldestS float64, c spool.Condition) *End {
		if ends[cluster] == nil {
			ends[cluster] = new(blank)
		}
		e := ends[cluster]
		if files > 0 {
			e.Files += files
			e.OldestS = max(e.OldestS, oldestS)
			e.worsen(c)
		}
		return e
	}
	for _, t := range sp.Targets {
		queue := httpapi.QueueName(t.Cluster, t.Collector)
		rate := rates[route{sp.Kind, sp.Name, queue}]
		e := add(t.Cluster, t.Queued+t.InFlight, t.OldestS, t.Condition())
		e.FilesPerS += rate.FilesPerS
		e.BytesPerS += rate.BytesPerS
		if t.InFlight > 0 && e.Status != statusDown {
			e.Sending = true
			p.sending[queue] = true
		}
		p.sent[queue] += rate.FilesPerS
	}
	for _, pool := range sp.Pools {
		add(pool.Cluster, pool.Files, pool.OldestS, pool.Condition())
	}
	queued := queuedByCluster(sp, p.table)
	awaitsWorker := len(sp.Clusters) == 1 && p.lacksWorker[sp.Clusters[0]]
	if len(ends) == 0 && awaitsWorker { // the outbox has no queue until a worker registers
		add(sp.Clusters[0], sp.Queued, sp.OldestS, spool.Condition{Status: spool.StatusOK})
		queued[sp.Clusters[0]] = sp.Queued
	}
	if len(ends) == 0 && blank.Troubled > 0 {
		add("", sp.Queued, sp.OldestS, spool.Condition{Status: spool.StatusOK})
	}
	for cluster, e := range ends {
		if cluster != "" {
			e.Files = queued[cluster]
		}
		e.stages = p.sources[output{nodeID, sp.Name, cluster}]
		p.senders[cluster] = append(p.senders[cluster], *e)
	}
}

func (p laneParts) lane(c ClusterRow) Lane {
	lane := Lane{
		Name:       c.Name,
		Clusters:   1,
		Mode:       c.Mode,
		Status:     c.Status,
		Collectors: c.Collectors,
		Reachable:  c.Reachable,
		Pool:       c.Pool,
		From:       p.senders[c.Name],
		Work:       c.Work,
	}
	lane.NoWorker = c.NoWorker
	if isTroubled(c.Status) {
		lane.Troubled = 1
	}
	for _, q := range c.queues {
		if q.Collector == "" {
			continue
		}
		// An inbox's own rate includes files from sites and other programs. For an inbox at a site,
		// only the senders' rates are known.
		end, surveyed := p.inboxes[q.Queue.Queue]
		if !surveyed {
			end = End{Kind: httpapi.KindInbox, Node: q.Node, Count: 1, Status: spool.StatusOK, Sending: p.sending[q.Queue.Queue]}
		}
		if !end.Measured {
			end.FilesPerS = p.sent[q.Queue.Queue]
			end.Measured = true
		}
		end.Name = q.Name
		end.Collector = q.Collector
		end.Files = q.Files
		end.OldestS = q.OldestS
		end.Work = q.Work
		end.stages = q.worker.next
		end.WorkerOf = q.WorkerOf
		end.Host = q.Host
		if q.Vanished {
			end.Status = statusVanished
			end.Vanished = 1
		}
		end.worsen(q.WorkerProblem)
		end.worsen(q.worker.condition)
		if q.Unreachable != "" {
			end.worsen(spool.Condition{Status: statusDown, Reason: cmp.Or(q.Reason, q.Unreachable)})
		}
		if q.Status == httpapi.StatusStuck { // a queue also waits for reasons of its outbox, such as a pause
			end.worsen(q.Condition())
		}
		if end.Status == statusDown {
			end.FilesPerS = 0 // the average still includes the time before the failure
		}
		lane.To = append(lane.To, end)
		lane.FilesPerS += end.FilesPerS
	}
	return lane
}

// arrivals holds the rates from sites, as the receiving members measure them.
type arrivals struct {
	byNode, bySite map[[2]string]httpapi.SenderRate // by cluster and sender
	// unmeasured has the clusters with a collector that reports no rates by sender, because it is on a site.
	unmeasured map[string]bool
}

func (s *survey) newArrivals() arrivals {
	a := arrivals{byNode: map[[2]string]httpapi.SenderRate{}, bySite: map[[2]string]httpapi.SenderRate{}, unmeasured: map[string]bool{}}
	measures := map[string]bool{}
	clusterOf := map[string]string{}
	for _, n := range s.nodes {
		measures[n.id()] = n.Activity.Senders != nil || n.isDown() // a node that is down receives nothing
	}
	for name, cluster := range s.clusters.Clusters {
		for _, c := range cluster.Collectors {
			clusterOf[c.ID] = name
			a.unmeasured[name] = a.unmeasured[name] || !measures[c.Node]
		}
	}
	for _, n := range s.nodes {
		for _, r := range n.Activity.Senders {
			sums := a.byNode
			key := [2]string{clusterOf[r.Collector], r.Node}
			if r.Node == "" {
				sums = a.bySite
				key[1] = r.Site
			}
			sums[key] = httpapi.SenderRate{FilesPerS: sums[key].FilesPerS + r.FilesPerS, BytesPerS: sums[key].BytesPerS + r.BytesPerS}
		}
	}
	return a
}

// measure sets the rates of the edge from a site to a cluster.
func (a arrivals) measure(e *End, site SiteRow, cluster string) {
	byNode := a.byNode[[2]string{cluster, site.ID}]
	bySite := a.bySite[[2]string{cluster, site.Name}]
	e.FilesPerS = byNode.FilesPerS + bySite.FilesPerS
	e.BytesPerS = byNode.BytesPerS + bySite.BytesPerS
	e.Estimated = a.unmeasured[cluster] && e.FilesPerS > 0
	e.Measured = !a.unmeasured[cluster] || e.Estimated
}

// ownConditions returns the problems of a spool, except for its queues, its dead letters and its
// pause, which have their own entries.
func ownConditions(sp httpapi.Spool) (all []spool.Condition) {
	worst := sp.Condition()
	if !worst.OK() && sp.Source != httpapi.SourceQueue && sp.Code != spool.CodePaused && sp.Code != spool.CodeDeadLetters {
		all = append(all, worst)
	}
	unclaimed := stuckUnclaimed(sp)
	if sp.Code == spool.CodeUnclaimed && len(unclaimed) > 0 {
		unclaimed = unclaimed[1:] // the first one is the spool's condition
	}
	all = append(all, unclaimed...)
	if sp.Each != nil && sp.Each.Blocked != "" && sp.Code != spool.CodeEachBlocked {
		all = append(all, spool.Stuck(spool.CodeEachBlocked, sp.Each.Blocked, sp.Each.Remedy))
	}
	for _, f := range sp.Fetchers {
		if c := f.Condition(); !c.OK() && (sp.Code != spool.CodeFetch || c.Reason != worst.Reason) {
			all = append(all, c)
		}
	}
	return all
}

// stuckUnclaimed returns the conditions of the files that stay in an outbox until an operator acts.
func stuckUnclaimed(sp httpapi.Spool) (all []spool.Condition) {
	for _, w := range slices.Concat(sp.Rejected, sp.Waiting) {
		if w.Status == httpapi.StatusStuck {
			all = append(all, w.Condition())
		}
	}
	return all
}
