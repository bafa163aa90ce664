package page

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Network is the interface that the page needs from its node. Its methods must be safe for
// concurrent use.
type Network interface {
	// Survey returns the state of at least one node, starting with this node. It queries no sites,
	// and may take a few seconds.
	Survey(ctx context.Context) []NodeReport
	// Clusters returns the table. The page calls it after Survey.
	Clusters(ctx context.Context) (httpapi.Clusters, error)
	// Sites returns the sites' last reports, without querying them.
	Sites() []httpapi.Site
	// QuerySite returns the current state of the site with the given name.
	QuerySite(ctx context.Context, name string) (NodeReport, error)
}

// NodeReport is the state that one node reports.
type NodeReport struct {
	Name, NodeID string
	Error        string // why the node did not respond; empty on success
	NotQueryable bool   // the node cannot be queried, which is not a fault
	httpapi.Report
	Activity httpapi.Activity
}

// Query returns a node's report without its activity and its list of problems.
func Query(ctx context.Context, c *httpapi.Client) (NodeReport, error) {
	var status httpapi.Status
	var spools httpapi.Spools
	var queues httpapi.QueueList
	var statusErr, spoolsErr, queuesErr error
	var wg sync.WaitGroup
	wg.Go(func() { status, statusErr = c.Status(ctx) })
	wg.Go(func() { spools, spoolsErr = c.Spools(ctx) })
	wg.Go(func() { queues, queuesErr = c.Queues(ctx) })
	wg.Wait()
	report := NodeReport{Name: status.Name, NodeID: status.NodeID, Status: status, Spools: spools.Spools, Queues: queues.Queues}
	return report, cmp.Or(statusErr, spoolsErr, queuesErr)
}

// QueryWithActivity is like [Query], and adds the activity and the list of problems.
func QueryWithActivity(ctx context.Context, c *httpapi.Client) (NodeReport, error) {
	var activity httpapi.Activity
	var list httpapi.ProblemList
	var listErr error
	var wg sync.WaitGroup
	wg.Go(func() { activity, _ = c.Activity(ctx) }) // the page works without the chart
	wg.Go(func() { list, listErr = c.Problems(ctx) })
	report, err := Query(ctx, c)
	wg.Wait()
	report.Activity = activity
	report.Problems = list.Problems
	return report, cmp.Or(err, listErr)
}

// id identifies the node in requests, even if it has never responded.
func (n NodeReport) id() string { return cmp.Or(n.NodeID, n.Name) }

// isDown reports whether the node was queried and did not respond.
func (n NodeReport) isDown() bool { return n.Error != "" && !n.NotQueryable }

// survey is the state of the network at one moment, with the rows that are derived from it. It does
// not change after takeSurvey has returned.
type survey struct {
	at       time.Time
	nodes    []NodeReport
	clusters httpapi.Clusters
	rights   fsm.Table // for its invitations; may be empty
	sites    []SiteRow
	stages   httpapi.StageList

	// lastSeen holds the last response of each node, by id. The diagram and the chart use it for a
	// node that is down.
	lastSeen map[string]seenReport

	names         collectorNames
	workers       map[spoolID]worker
	queues        map[string][]QueueRow // by cluster
	clusterRows   []ClusterRow
	nodeRows      []NodeRow
	deadRows      []DeadRow
	directories   []DirectoryRow
	problems      []Problem
	problemGroups map[string][]Problem // the members of each group in problems, by the group's id
	lanes         []Lane               // one for each cluster, without grouping
	chart         Chart
}

// seenReport is a node's response and the time of its survey.
type seenReport struct {
	NodeReport
	at time.Time
}

// takeSurvey queries the network. previous is the last survey, or an empty one.
func takeSurvey(ctx context.Context, network Network, rights fsm.Table, previous *survey) (*survey, error) {
	nodes := network.Survey(ctx)
	table, err := network.Clusters(ctx)
	if err != nil {
		return nil, err
	}
	s := &survey{nodes: nodes, clusters: table, rights: rights, lastSeen: map[string]seenReport{}}
	if ctx.Err() != nil {
		return nil, httpapi.ErrUnavailable // the request was canceled, so the survey may be incomplete
	}
	s.at = time.Now()
	s.sites = newSiteRows(network.Sites(), table, s.at)
	for i, n := range s.nodes {
		if n.Error == "" {
			s.lastSeen[n.id()] = seenReport{s.nodes[i], s.at}
			continue
		}
		// the response may be incomplete
		s.nodes[i].Spools = nil
		s.nodes[i].Queues = nil
		if seen, ok := previous.lastSeen[n.id()]; ok {
			s.lastSeen[n.id()] = seen
		}
	}
	s.names = s.collectorNames()
	s.workers = s.findWorkers()
	s.markLateSites()
	s.queues = s.queueRows()
	s.countFilesForSites()
	s.clusterRows = s.newClusterRows()
	s.nodeRows = s.newNodeRows()
	s.deadRows = s.newDeadRows()
	s.directories = s.newDirectoryRows()
	s.problems, s.problemGroups = groupProblems(s.findProblems())
	s.lanes = s.newLanes()
	s.chart = s.newChart()
	return s, nil
}

// node returns the report of the node with the given id, or an empty report.
func (s *survey) node(id string) NodeReport {
	for _, n := range s.nodes {
		if n.id() == id {
			return n
		}
	}
	return NodeReport{}
}

// spoolRows returns the outboxes and inboxes of the node or site with the given id.
func (s *survey) spoolRows(id string) []SpoolRow {
	for _, site := range s.sites {
		if site.ID == id {
			return NodeReport{Spools: site.spools}.spoolRows(s.names)
		}
	}
	return s.node(id).spoolRows(s.names)
}

// nodeNames returns the names of the nodes and sites by id.
func (s *survey) nodeNames() map[string]string {
	names := map[string]string{}
	for _, site := range s.sites {
		names[site.ID] = site.Name
	}
	for _, n := range s.nodes {
		names[n.id()] = n.Name
	}
	return names
}

// collectorNames names the subjects of the page, such as "prices on shop-4".
type collectorNames struct{ httpapi.CollectorNames }

// collectorNames names the collectors in the table, and the removed collectors that the nodes have queues for.
func (s *survey) collectorNames() collectorNames {
	var queues []httpapi.Queue
	for _, n := range s.nodes {
		queues = append(queues, n.Queues...)
	}
	return collectorNames{s.clusters.CollectorNames(s.nodeNames()).WithNamesOf(queues)}
}

// ofCollector returns the id if the collector's name is unknown.
func (n collectorNames) ofCollector(id string) string {
	return cmp.Or(httpapi.ShortName(n.Name(id)), id)
}

// ofQueue names the destination of a queue or pool.
func (n collectorNames) ofQueue(cluster, collector string) string {
	if collector == "" {
		return "cluster " + cluster
	}
	return n.ofCollector(collector)
}

// ofSpool names an outbox or inbox with its node.
func (n collectorNames) ofSpool(sp httpapi.Spool, node string) string {
	if name := n.Name(sp.Name); sp.Kind == httpapi.KindInbox && name != "" {
		return httpapi.ShortName(name)
	}
	return sp.Name + " on " + node
}

// ofPause names the subject of a pause, with its kind.
func (n collectorNames) ofPause(p httpapi.Pause) string {
	if cluster, collector, isQueue := httpapi.CutQueueName(p.Name); p.Kind == httpapi.PauseQueue && isQueue {
		return "queue for " + n.ofQueue(cluster, collector)
	}
	if p.Kind == httpapi.PauseCollector {
		return "inbox " + n.ofCollector(p.Name)
	}
	return p.Kind + " " + p.Name
}
