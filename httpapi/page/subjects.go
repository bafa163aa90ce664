package page

import (
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// subjects joins a listed problem with the row of its subject, which combines all nodes and offers actions. It never
// adds a problem, and omits a problem only if the entry of another listed problem explains it.
type subjects struct {
	*survey
	siteByName    map[string]*SiteRow
	clusterByName map[string]*ClusterRow
	queueByName   map[string]*QueueRow

	// These subjects have entries of their own:
	absentNodes  map[string]bool // by id
	downClusters map[string]bool
	listedQueues map[string]bool
	pausedNodes  map[string]bool // by id
}

func newSubjects(s *survey, listed []listedProblem) subjects {
	x := subjects{
		survey:        s,
		siteByName:    map[string]*SiteRow{},
		clusterByName: map[string]*ClusterRow{},
		queueByName:   map[string]*QueueRow{},
		absentNodes:   map[string]bool{},
		downClusters:  map[string]bool{},
		listedQueues:  map[string]bool{},
		pausedNodes:   map[string]bool{},
	}
	for i, site := range s.sites {
		x.siteByName[site.Name] = &s.sites[i]
	}
	for i, c := range s.clusterRows {
		x.clusterByName[c.Name] = &s.clusterRows[i]
		for j, q := range c.queues {
			x.queueByName[q.Queue.Queue] = &c.queues[j]
		}
	}
	for _, n := range s.nodes {
		x.absentNodes[n.id()] = n.isDown()
	}
	for _, p := range listed {
		switch site, cluster := x.siteByName[p.Name], x.clusterByName[p.Name]; {
		case p.Kind == httpapi.SourceSite && site != nil:
			x.absentNodes[site.ID] = site.Silent || site.lockedOut != ""
		case p.isAvailability() && cluster != nil:
			x.downClusters[p.Name] = cluster.Status == statusDown
		case p.Kind == httpapi.SourceQueue && p.Code != spool.CodePaused:
			x.listedQueues[p.Name] = true
		}
	}
	return x
}

func (p listedProblem) isAvailability() bool {
	return p.Kind == httpapi.SourceCluster && p.Code == spool.CodeUnavailable
}

// present returns the entries for a listed problem. The entries of several nodes have the same id if they say the same.
func (x subjects) present(listed listedProblem) []Problem {
	p := x.describe(listed)
	isExplained := false
	switch {
	case listed.Kind == httpapi.SourceSite:
		x.addSite(&p, listed.Name)
	case listed.Code == spool.CodePaused && len(listed.node.Status.Pauses) > 0: // the problem does not identify its pause
		return x.describeNewPauses(listed.node)
	case listed.Kind == httpapi.SourceQueue:
		isExplained = x.addQueue(&p, listed.Name)
	case listed.isAvailability():
		isExplained = x.addCluster(&p, listed.Name)
	case listed.Kind == httpapi.SourceExpect:
		addExpectation(&p, listed)
	case listed.Code == spool.CodeDeadLetters:
		x.addDeadLetters(&p, listed)
	}
	if isExplained {
		return nil
	}
	return []Problem{p}
}

func (x subjects) addSite(p *Problem, name string) {
	site := x.siteByName[name]
	p.Site = site
	if site == nil || !isTroubled(site.Status) || site.Code != p.Code {
		return
	}
	state := string(site.Status)
	if site.Revoked {
		state = "revoked"
	}
	p.ID = "site " + site.ID
	p.Status = site.Status
	p.Title = "Site " + name + " is " + state
	p.similar = "sites are " + state
	if site.WorkerOf != "" {
		p.Title = "Worker " + name + " is " + state
		p.similar = "workers of " + site.WorkerOf + " are " + state
	}
	if site.Status == statusSilent {
		p.advice = "check the power and the link of these sites, and remove the retired sites"
	}
}

// addQueue reports whether the entry of the queue's cluster explains the problem.
func (x subjects) addQueue(p *Problem, name string) (isExplained bool) {
	q := x.queueByName[name]
	if q == nil {
		return false
	}
	p.ID = fmt.Sprintf("queue %s %s %s", name, p.Status, p.Code)
	p.Cluster = q.Cluster
	p.Queue = q
	p.Node = ""
	p.subject = q.Name
	p.Title = fmt.Sprintf("Files for %s are %s", q.Name, p.Status)
	p.Files = max(p.Files, q.Files)
	p.OldestS = max(p.OldestS, q.OldestS)
	if p.Files > q.Files { // a node lists one problem for all queues with the same cause
		p.Deliveries = p.Files
		p.Files = 0
	}
	if q.Vanished && q.Condition().OK() && p.Status == spool.StatusWaiting {
		p.Status = statusVanished
		p.Title = "Jobs wait for the vanished worker " + q.Node
		p.similar = "workers of " + q.WorkerOf + " have vanished with jobs"
		p.Remedy = ""
		p.subject = q.Node
	}
	lacksInbox := p.Code == spool.CodeRetrying || p.Code == spool.CodeNoWorker
	return x.downClusters[q.Cluster] && p.Status == spool.StatusWaiting && lacksInbox
}

// addCluster reports whether the entries of nodes, sites and queues explain the problem.
func (x subjects) addCluster(p *Problem, name string) (isExplained bool) {
	c := x.clusterByName[name]
	if c == nil {
		return false
	}
	if c.NoWorker {
		p.Title = "Cluster " + name + " has no worker"
		p.similar = "clusters have no worker"
		p.Reason = "" // the title has it
		if c.Status == statusIdle {
			p.Status = statusIdle
		}
		return false
	}
	var reasons []string
	var unexplained []QueueRow
	for _, q := range c.queues {
		if q.Unreachable == "" {
			continue
		}
		reasons = append(reasons, q.Unreachable)
		if !x.absentNodes[q.nodeID] && !x.listedQueues[q.Queue.Queue] {
			unexplained = append(unexplained, q)
		}
	}
	if len(reasons) > 0 {
		p.Reason = firstFew(reasons, 2, "; ") // the title has the listed reason
	}
	switch {
	case x.downClusters[name]:
		p.Status = statusDown
		p.Title = "Cluster " + name + " has no reachable inbox"
		p.similar = "clusters have no reachable inbox"
		if slices.ContainsFunc(c.queues, QueueRow.isFailing) {
			p.Title = "Deliveries to cluster " + name + " fail"
			p.similar = "clusters have failing deliveries"
		}
		p.Files = c.Files - c.AtSites
		p.OldestS = c.OldestS
		if i := slices.IndexFunc(c.queues, func(q QueueRow) bool { return len(q.In) > 0 }); i >= 0 {
			p.Queue = &c.queues[i]
		}
		isOfOneSite := c.Collectors == 1 && x.siteByName[c.queues[0].Node] != nil
		return isOfOneSite && p.Queue == nil && x.absentNodes[c.queues[0].nodeID]
	case isTroubled(c.availability().Status):
		p.Title = "Cluster " + name + " cannot receive files"
		p.similar = "clusters cannot receive files"
		return false
	case len(unexplained) == 1:
		p.Queue = &unexplained[0]
		p.Title = "Inbox " + p.Queue.Name + " is unreachable"
		p.similar = "inboxes are unreachable"
		if p.Queue.isFailing() {
			p.Title = "Deliveries to inbox " + p.Queue.Name + " fail"
			p.similar = "inboxes have failing deliveries"
		}
	case slices.ContainsFunc(unexplained, QueueRow.isFailing):
		p.Title = "Deliveries to some inboxes of cluster " + name + " fail"
		p.similar = "clusters have failing inboxes"
	default:
		p.Title = "Cluster " + name + " has unreachable inboxes"
		p.similar = "clusters have unreachable inboxes"
	}
	return len(reasons) > 0 && len(unexplained) == 0
}

func addExpectation(p *Problem, listed listedProblem) {
	p.Files = 0 // it counts senders
	for _, e := range listed.node.Status.Expectations {
		if e.Name != listed.Name || e.Status != listed.Status {
			continue
		}
		p.ID = "expect " + e.Name + " " + listed.Reason
		p.Title = "Expected files of " + e.Name + " cannot be checked"
		p.similar = "expectations cannot be checked"
		if e.State == httpapi.ExpectMissing {
			p.Title = "Expected files of " + e.Name + " did not arrive"
			p.similar = "expectations have missing files"
		}
	}
}

func (x subjects) addDeadLetters(p *Problem, listed listedProblem) {
	i := slices.IndexFunc(x.deadRows, func(d DeadRow) bool { return d.Node == listed.node.id() && d.Spool == listed.Name && !d.AtWorkers })
	if i < 0 {
		return
	}
	p.Dead = &x.deadRows[i]
	p.Node = ""
	p.Files = 0 // they are not queued
	p.Title = number(p.Dead.Files) + " dead letters in " + p.Dead.Label
	p.similar = "outboxes or inboxes have dead letters"
	if p.Dead.Files == 1 {
		p.Title = "1 dead letter in " + p.Dead.Label
	}
}

// describeNewPauses returns the entries for the pauses of a node, unless it has returned them before.
func (x subjects) describeNewPauses(n *NodeReport) (entries []Problem) {
	if x.pausedNodes[n.id()] {
		return nil
	}
	x.pausedNodes[n.id()] = true
	for _, pause := range n.Status.Pauses {
		entries = append(entries, x.describePause(pause))
	}
	return entries
}

// describePause returns one entry for all nodes that have a pause.
func (x subjects) describePause(pause httpapi.Pause) Problem {
	row := &PauseRow{Pause: pause, Label: x.names.ofPause(pause)}
	p := Problem{ID: "pause " + row.Kind + " " + row.Name, Pause: row, subject: row.Label, similar: "pauses are set"}
	var names []string
	for _, n := range x.nodes {
		if !slices.ContainsFunc(n.Status.Pauses, func(other httpapi.Pause) bool { return other.Kind == pause.Kind && other.Name == pause.Name }) {
			continue
		}
		row.Nodes = append(row.Nodes, n.id())
		names = append(names, n.Name)
		held := map[string]int{} // by outbox
		for _, q := range n.Queues {
			if covers(pause, q) {
				held[q.Spool] += q.Files
				p.OldestS = max(p.OldestS, q.OldestS)
			}
		}
		for _, sp := range n.Spools {
			if sp.Kind == httpapi.KindOutbox {
				p.Files += min(held[sp.Name], sp.Queued+sp.InFlight) // queues may share their files
			}
		}
	}
	slices.SortFunc(names, httpapi.CompareNames)
	p.Title = fmt.Sprintf("The %s is paused on %s", row.Label, firstFew(names, 3, ", "))
	p.Condition = spool.Condition{Status: spool.StatusWaiting, Reason: row.Why, Since: row.Since}
	return p
}

// covers reports whether a pause applies to a queue of its node.
func covers(p httpapi.Pause, q httpapi.Queue) bool {
	switch p.Kind {
	case httpapi.PauseOutbox:
		return p.Name == q.Spool
	case httpapi.PauseQueue:
		return p.Name == q.Queue
	}
	return p.Kind == httpapi.PauseCollector && p.Name == q.Collector
}
