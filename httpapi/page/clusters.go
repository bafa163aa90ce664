package page

import (
	"cmp"
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// QueueRow combines the queues for one collector over all outboxes of the network.
//
// It embeds the API's type, so that a new field of [httpapi.Queue] reaches the page's JavaScript
// without a change here. Files and OldestS cover all outboxes. The other embedded fields come from
// the queue with the worst status among the queues that have files.
type QueueRow struct {
	httpapi.Queue

	Node  string        `json:"node"`  // name of the node that runs the collector
	State fsm.State     `json:"state"` // empty if the collector is not in the table
	Alive bool          `json:"alive"`
	In    []OutboxQueue `json:"in"`    // the queues that have files
	Nodes []string      `json:"nodes"` // ids of the nodes that have this queue
}

// OutboxQueue is the queue of one outbox, as its node reported it.
type OutboxQueue struct {
	httpapi.Queue

	Node string `json:"node"` // id
}

func newQueueRow(name, cluster, collector string) *QueueRow {
	return &QueueRow{
		Queue: httpapi.Queue{Queue: name, Cluster: cluster, Collector: collector, Status: httpapi.StatusOK},
		In:    []OutboxQueue{}, Nodes: []string{},
	}
}

// add adds the queue of one outbox to the row.
func (r *QueueRow) add(n NodeReport, q httpapi.Queue) {
	node := cmp.Or(n.NodeID, n.Name)
	if !slices.Contains(r.Nodes, node) {
		r.Nodes = append(r.Nodes, node)
	}
	files, oldest := r.Files+q.Files, max(r.OldestS, q.OldestS)
	if q.Files > 0 {
		if len(r.In) == 0 || rank(q.Condition().Status) < rank(r.Condition().Status) {
			r.Queue = q
		}
		r.In = append(r.In, OutboxQueue{q, node})
	}
	r.Files, r.OldestS = files, oldest
}

// queueRows returns, by cluster, a row for each collector in the table and for each other queue
// that has files.
func (s survey) queueRows() map[string][]QueueRow {
	names := map[string]string{}
	for _, n := range s.nodes {
		names[n.NodeID] = n.Name
	}
	rows := map[string]*QueueRow{}
	for name, cluster := range s.clusters.Clusters {
		for _, c := range cluster.Collectors {
			id := httpapi.QueueName(name, c.ID)
			row := newQueueRow(id, name, c.ID)
			row.Node, row.State, row.Alive = cmp.Or(names[c.Node], c.Node), c.State, c.Alive
			rows[id] = row
		}
	}
	for _, n := range s.nodes {
		for _, q := range n.Queues {
			row := rows[q.Queue]
			if row == nil && q.Files == 0 {
				continue // an empty queue without a collector in the table
			}
			if row == nil {
				row = newQueueRow(q.Queue, q.Cluster, q.Collector)
				rows[q.Queue] = row
			}
			row.add(n, q)
		}
	}
	byCluster := map[string][]QueueRow{}
	for _, id := range slices.SortedFunc(maps.Keys(rows), httpapi.CompareNames) {
		row := *rows[id]
		byCluster[row.Cluster] = append(byCluster[row.Cluster], row)
	}
	for _, list := range byCluster {
		slices.SortStableFunc(list, func(a, b QueueRow) int {
			return cmp.Or(cmp.Compare(rank(a.Condition().Status), rank(b.Condition().Status)), cmp.Compare(b.OldestS, a.OldestS))
		})
	}
	return byCluster
}

func (s survey) clusterRows() []ClusterRow {
	names := map[string]bool{}
	for name := range s.clusters.Clusters {
		names[name] = true
	}
	for name := range s.queues {
		names[name] = true
	}
	var rows []ClusterRow
	for _, name := range slices.SortedFunc(maps.Keys(names), httpapi.CompareNames) {
		c := s.clusters.Clusters[name]
		row := ClusterRow{Name: name, Mode: c.Mode, Key: c.Key, Collectors: len(c.Collectors), Condition: Condition{Status: spool.StatusOK}}
		for _, m := range c.Collectors {
			if m.Alive {
				row.Alive++
			}
		}
		for _, q := range s.queues[name] {
			row.Files += q.Files
			row.OldestS = max(row.OldestS, q.OldestS)
		}
		if queues := s.queues[name]; len(queues) > 0 { // the worst is first
			row.Condition = conditionOf(queues[0].Condition())
		}
		rows = append(rows, row)
	}
	slices.SortStableFunc(rows, func(a, b ClusterRow) int {
		return cmp.Or(cmp.Compare(rank(a.Status), rank(b.Status)), cmp.Compare(b.OldestS, a.OldestS))
	})
	return rows
}
